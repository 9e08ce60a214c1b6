//! Splits a result into key and value fields, and records the position of each selected column.

use super::scope::TypedExpr;
use super::{ResultColumn, ResultPosition};
use leat_plan::Field;

/// Collects the fields of a result.
pub(super) struct ResultFields {
    pub(super) key: Vec<Field>,
    pub(super) value: Vec<Field>,
    pub(super) columns: Vec<ResultColumn>,
    /// For each key field, whether a selected column maps to it.
    is_key_selected: Vec<bool>,
}

impl ResultFields {
    /// Starts with the fields of the key.
    pub(super) fn new(key: Vec<Field>) -> ResultFields {
        let is_key_selected = vec![false; key.len()];
        ResultFields { key, value: Vec::new(), columns: Vec::new(), is_key_selected }
    }

    /// The fields of a result to which no column is added any more.
    pub(super) fn of(key: Vec<Field>, value: Vec<Field>, columns: Vec<ResultColumn>) -> ResultFields {
        ResultFields { is_key_selected: vec![true; key.len()], key, value, columns }
    }

    /// The same columns with another key.
    pub(super) fn with_key(&self, key: Vec<Field>) -> ResultFields {
        let mut fields = ResultFields::new(key);
        for Field { name, data_type, expr } in self.selected() {
            fields.add(&name, TypedExpr { expr, data_type }, true);
        }
        fields
    }

    /// The selected columns, in statement order.
    pub(super) fn selected(&self) -> Vec<Field> {
        selected((&self.key, &self.value), &self.columns)
    }

    fn field_mut(&mut self, column: usize) -> &mut Field {
        match self.columns[column].position {
            ResultPosition::Key(index) => &mut self.key[index],
            ResultPosition::Value(index) => &mut self.value[index],
        }
    }

    /// Renames the selected columns.
    pub(super) fn rename(&mut self, names: impl IntoIterator<Item = String>) {
        for (column, name) in names.into_iter().enumerate() {
            self.field_mut(column).name.clone_from(&name);
            self.columns[column].name = name;
        }
    }

    /// Replaces the value of a selected column.
    pub(super) fn replace(&mut self, column: usize, TypedExpr { expr, data_type }: TypedExpr) {
        self.columns[column].data_type = data_type.clone();
        let field = self.field_mut(column);
        (field.expr, field.data_type) = (expr, data_type);
    }

    /// Adds a column. If a key field has the same expression, the column maps to that field, and
    /// renames it if `rename_key` is set. A second column with this expression becomes a copy in
    /// the value.
    pub(super) fn add(&mut self, name: &str, TypedExpr { expr, data_type }: TypedExpr, rename_key: bool) {
        let key_index =
            self.key.iter().position(|field| field.expr == expr).filter(|index| !self.is_key_selected[*index]);
        let position = match key_index {
            Some(index) => {
                self.is_key_selected[index] = true;
                if rename_key {
                    name.clone_into(&mut self.key[index].name);
                }
                ResultPosition::Key(index)
            }
            None => return self.add_to_value(name, TypedExpr { expr, data_type }),
        };
        self.columns.push(ResultColumn { name: name.to_owned(), data_type, position });
    }

    /// Removes a field of the value, with its column.
    pub(super) fn remove_value(&mut self, index: usize) -> Field {
        self.columns.retain(|it| !matches!(it.position, ResultPosition::Value(other) if other == index));
        for column in &mut self.columns {
            if let ResultPosition::Value(other) = &mut column.position {
                *other -= usize::from(*other > index);
            }
        }
        self.value.remove(index)
    }

    /// Adds a value column, even if the key has the same expression.
    pub(super) fn add_to_value(&mut self, name: &str, TypedExpr { expr, data_type }: TypedExpr) {
        let position = ResultPosition::Value(self.value.len());
        self.value.push(Field { name: name.to_owned(), data_type: data_type.clone(), expr });
        self.columns.push(ResultColumn { name: name.to_owned(), data_type, position });
    }
}

/// The selected columns among the fields of a key and a value, in statement order.
pub(super) fn selected((key, value): (&[Field], &[Field]), columns: &[ResultColumn]) -> Vec<Field> {
    let field = |column: &ResultColumn| {
        let field = match column.position {
            ResultPosition::Key(index) => &key[index],
            ResultPosition::Value(index) => &value[index],
        };
        Field { name: column.name.clone(), ..field.clone() }
    };
    columns.iter().map(field).collect()
}
