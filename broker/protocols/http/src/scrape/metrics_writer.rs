//! Writes metric families directly as text, line by line, so that a scrape of 100,000 partitions
//! needs no more memory than its output.

use std::fmt::{Display, Write as _};

/// A buffer in the Prometheus text format to which metric families are appended.
#[derive(Debug)]
pub(super) struct MetricsWriter(String);

/// The type of a metric family.
#[derive(Debug, Clone, Copy)]
pub(super) enum MetricType {
    Gauge,
    Counter,
}

impl MetricsWriter {
    pub(super) fn appending_to(text: String) -> MetricsWriter {
        MetricsWriter(text)
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }

    /// Appends a family, given its label names and, for each sample, the label values and the
    /// value. A family without samples is omitted.
    pub(super) fn family<'a, const LABELS: usize, V: Display>(
        &mut self,
        (name, kind, help): (&str, MetricType, &str),
        labels: [&str; LABELS],
        samples: impl IntoIterator<Item = ([&'a dyn Display; LABELS], V)>,
    ) {
        let family_start = self.0.len();
        let kind = match kind {
            MetricType::Gauge => "gauge",
            MetricType::Counter => "counter",
        };
        self.append(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        let header_end = self.0.len();
        for (label_values, value) in samples {
            self.append(format_args!("{name}"));
            for (index, (label, text)) in labels.iter().zip(label_values).enumerate() {
                self.append(format_args!("{}{label}=\"", if index == 0 { '{' } else { ',' }));
                self.append_escaped(text);
                self.0.push('"');
            }
            self.append(format_args!("{} {value}\n", if LABELS == 0 { "" } else { "}" }));
        }
        if self.0.len() == header_end {
            self.0.truncate(family_start);
        }
    }

    /// Appends a family with a single sample and no labels.
    pub(super) fn scalar(&mut self, family: (&str, MetricType, &str), value: impl Display) {
        self.family(family, [], [([], value)]);
    }

    fn append(&mut self, text: std::fmt::Arguments<'_>) {
        // Writing to a `String` cannot fail.
        let _ = self.0.write_fmt(text);
    }

    /// Writes a label's value, escaped: group names may contain anything.
    fn append_escaped(&mut self, text: &dyn Display) {
        let value_start = self.0.len();
        self.append(format_args!("{text}"));
        if self.0[value_start..].contains(['\\', '"', '\n']) {
            let escaped = self.0[value_start..].replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            self.0.truncate(value_start);
            self.0.push_str(&escaped);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_lines_and_labels_are_escaped() {
        let mut writer = MetricsWriter::appending_to("before 1\n".to_owned());
        writer.family(("a", MetricType::Gauge, "A."), ["x", "y"], [([&"q\"b\\n\n" as &dyn Display, &7], 1.5)]);
        writer.family(("b", MetricType::Gauge, "None."), ["x"], std::iter::empty::<([&dyn Display; 1], u8)>());
        writer.scalar(("c_total", MetricType::Counter, "C."), 3);
        let text = "before 1\n# HELP a A.\n# TYPE a gauge\na{x=\"q\\\"b\\\\n\\n\",y=\"7\"} 1.5\n\
            # HELP c_total C.\n# TYPE c_total counter\nc_total 3\n";
        assert_eq!(writer.into_text(), text);
    }
}
