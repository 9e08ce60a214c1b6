//! Gives the output of a pipeline the logical types of its columns, and reports what its formats lose.

use std::sync::Arc;

use leat_formats::infer::describe_columns;
use leat_plan::graph::NodeKind;
use leat_plan::{Encoding, Field, Format, PhysicalPlan, ProtobufNulls};
use leat_values::logical::LogicalType;

use super::TypeOrigin;
use super::lineage::Lineage;
use crate::compile::Action;
use crate::compile::catalog::{Catalog, Definition};
use crate::compile::context::CompileContext;
use crate::compile::schemas::{Part, derive_with_logical_types};
use crate::compile::session::Session;
use crate::notice::{Code, Notice};
use crate::sql::Error;

impl Definition {
    /// Completes the definition of an output whose columns are these fields.
    pub(in crate::compile) fn inherit_types(
        &mut self,
        (key, value): (&[Field], &[Field]),
        lineage: &Lineage,
        sources: &[&Definition],
        session: &Session,
    ) {
        if session.corrections().has_logical_types {
            for (column, field) in self.columns.iter_mut().zip(key.iter().chain(value)) {
                column.logical_type = lineage.type_of(field);
                let coercions =
                    crate::compile::coercion::output::inherited(&lineage.expr(&field.expr), &field.data_type, 0);
                let has_float = column.logical_type.contains(&|it| *it == LogicalType::Float);
                if coercions.iter().any(Option::is_some)
                    || (has_float && session.corrections().coerces_inferred_columns)
                {
                    column.coercions = coercions;
                }
            }
            self.type_origin =
                sources.iter().map(|source| source.type_origin.clone()).max().unwrap_or(TypeOrigin::Statement);
        }
    }
}

/// Completes the action of a statement with logical types.
pub(in crate::compile) fn finish(
    action: &mut Action,
    catalog: &Catalog,
    context: &CompileContext,
) -> Result<(), Error> {
    match action {
        Action::Create { plan, definition, .. } => {
            derive_with_logical_types(plan.output_mut(), definition)?;
            describe_records(plan, definition, context);
            report_losses(definition, plan, context);
        }
        Action::Insert { into, plan, .. } => {
            catalog.get(into).into_iter().for_each(|target| report_losses(target, plan, context))
        }
        _ => {}
    }
    Ok(())
}

/// JSON has no schema, so a header has the types, unless they were only guessed from JSON.
fn describe_records(plan: &mut PhysicalPlan, output: &Definition, context: &CompileContext) {
    use LogicalType::{Array, BigInt, Boolean, Date, Double, Integer, Null, String, Struct, Timestamp};
    let fields = output.logical_fields(Part::Value);
    let needs_name = |it: &LogicalType| {
        !matches!(it, Boolean | Integer | BigInt | Double | String | Date | Timestamp | Null | Array(_) | Struct(_))
    };
    if output.dialect.is_standard()
        && output.value_format == Format::Json
        && (output.type_origin != TypeOrigin::Statement || fields.iter().any(|(_, it)| it.contains(&needs_name)))
        && let PhysicalPlan::Graph(graph) = plan
        && let Some(NodeKind::Sink(sink)) = Arc::make_mut(graph).nodes.last_mut().map(|node| &mut node.kind)
    {
        sink.column_types = describe_columns(&fields);
        if sink.column_types.is_none() {
            context.note(Notice::warning(
                Code::InexactValue,
                format!(
                    "the names and types of the columns exceed the 64 KiB of a leat.columns header, so topic {} keeps \
                     its types only while it is declared. AVRO has no such limit.",
                    output.topic
                ),
            ));
        }
    }
}

/// What a registered schema loses is known only when the registry has chosen it.
fn report_losses(output: &Definition, plan: &PhysicalPlan, context: &CompileContext) {
    // A format holds what is read from it. The pipeline reports the values that it computes and loses.
    let encoding = |format: Format| format.schema_format().map(|it| it.encoding);
    let converts = plan.sources().any(|source| encoding(source.value_format) != encoding(output.value_format));
    let is_collection = |it: &LogicalType| matches!(it, LogicalType::Array(_) | LogicalType::Map(..));
    let is_nested = |it: &LogicalType| is_collection(it) || matches!(it, LogicalType::Struct(_));
    let fields = output.logical_fields(Part::Value);
    let report = |is_affected: &dyn Fn(&LogicalType) -> bool, loss: &str, remedy: &str| {
        let affected = fields.iter().filter(|(_, it)| it.contains(&is_affected));
        let names: Vec<&str> = affected.map(|(name, _)| name.as_str()).collect();
        if !names.is_empty() {
            context.note(Notice::warning(Code::InexactValue, format!("{loss} in '{}'. {remedy}.", names.join("', '"))));
        }
    };
    for (part, format) in [(Part::Key, output.key_format), (Part::Value, output.value_format)] {
        if format == Format::Kafka
            && let [(name, data_type)] = &output.logical_fields(part)[..]
            && data_type.data_type().is_micros()
        {
            context.note(Notice::warning(
                Code::InexactValue,
                format!(
                    "KAFKA writes '{name}' as text, to keep its microseconds. A time with milliseconds is a 64-bit \
                     integer."
                ),
            ));
        }
    }
    match output.value_format {
        Format::Schema(format) if format.encoding == Encoding::Protobuf => {
            if format.protobuf_nulls == ProtobufNulls::Default {
                let has_default = |it: &LogicalType| {
                    use leat_values::value::Type::{BigInt, Boolean, Bytes, Double, Integer, String};
                    matches!(it.data_type(), Boolean | Integer | BigInt | Double | String | Bytes)
                };
                let remedy = "The format PROTOBUF keeps it with value_protobuf_nullable_representation='OPTIONAL'";
                report(&has_default, "Protobuf writes NULL as 0, false or an empty string", remedy);
            }
            if converts {
                report(&is_collection, "Protobuf has no NULL array, map or array element", "AVRO and JSON keep them");
            }
        }
        Format::Schema(format) if converts && format.encoding == Encoding::Json && output.dialect.is_standard() => {
            let is_float = |it: &LogicalType| matches!(it, LogicalType::Float | LogicalType::Double);
            report(&is_float, "JSON_SR rejects a row with NaN or an infinity", "The other formats keep them");
        }
        Format::Kafka => report(&is_nested, "KAFKA cannot hold the array, map or struct", "Use JSON or AVRO"),
        Format::Delimited { .. } if output.dialect.is_standard() => {
            report(&is_nested, "DELIMITED has only the JSON text of the array, map or struct", "Use JSON or AVRO");
            report(&|it| *it == LogicalType::String, "DELIMITED writes NULL and '' alike", "JSON and AVRO keep both");
        }
        _ => {}
    }
}
