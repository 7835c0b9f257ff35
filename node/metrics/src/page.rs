//! Writes the Prometheus text exposition format, version 0.0.4.

use std::fmt::{Display, Write as _};

/// A response body of metric families.
#[derive(Default)]
pub(crate) struct Page(String);

/// A metric family: samples that share a name and differ in their labels.
pub(crate) struct MetricFamily<'a> {
    page: &'a mut String,
    name: &'static str,
}

impl Page {
    /// Starts a gauge, whose value can go up and down.
    pub(crate) fn gauge(&mut self, name: &'static str, help: &str) -> MetricFamily<'_> {
        self.family(name, "gauge", help)
    }

    /// Starts a counter, whose value only increases while the daemon runs.
    pub(crate) fn counter(&mut self, name: &'static str, help: &str) -> MetricFamily<'_> {
        self.family(name, "counter", help)
    }

    /// Starts a histogram. Write its samples with [`MetricFamily::sample_with_suffix`].
    pub(crate) fn histogram(&mut self, name: &'static str, help: &str) -> MetricFamily<'_> {
        self.family(name, "histogram", help)
    }

    fn family(&mut self, name: &'static str, kind: &str, help: &str) -> MetricFamily<'_> {
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        MetricFamily { page: &mut self.0, name }
    }

    pub(crate) fn into_text(self) -> String {
        self.0
    }
}

impl MetricFamily<'_> {
    /// Writes the family's only sample, without labels.
    pub(crate) fn set(mut self, value: impl Display) {
        self.sample(&[], value);
    }

    /// Writes a sample with labels.
    pub(crate) fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.sample_with_suffix("", labels, value);
    }

    /// Writes a sample whose name has a suffix, such as `_bucket`.
    pub(crate) fn sample_with_suffix(&mut self, ending: &str, labels: &[(&str, &str)], value: impl Display) {
        self.page.extend([self.name, ending]);
        for (place, (label, text)) in labels.iter().enumerate() {
            let _ = write!(self.page, "{}{label}=\"{}\"", if place == 0 { '{' } else { ',' }, escaped(text));
        }
        let _ = writeln!(self.page, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }
}

/// Escapes a label value.
fn escaped(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_families_with_their_samples() {
        let mut page = Page::default();
        page.gauge("a_bytes", "Some bytes.").set(7);
        let mut family = page.counter("b_total", "Some others.");
        family.sample(&[("state", "up")], 0.5);
        family.sample(&[("state", "a \"b\"\n\\"), ("x", "")], 1);
        let text = "# HELP a_bytes Some bytes.\n# TYPE a_bytes gauge\na_bytes 7\n# HELP b_total Some others.\n# TYPE b_total counter\n\
                    b_total{state=\"up\"} 0.5\nb_total{state=\"a \\\"b\\\"\\n\\\\\",x=\"\"} 1\n";
        assert_eq!(page.into_text(), text);
    }
}
