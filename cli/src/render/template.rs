//! `--format '{{.Name}}'`: the subset of Docker's templates that consists of fields and literal
//! text. `{{json .Spec}}` prints JSON, and `table {{.ID}}\t{{.Name}}` prints columns with headings.
//! All other Go template syntax is rejected.

use cluster_client::Failure;
use serde_json::Value;

use super::sanitize::sanitize;
use super::table::table;

/// How a list or an object is printed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum OutputFormat {
    /// A table for lists, or an indented JSON array for `inspect`.
    #[default]
    Table,
    /// One JSON object per line, with Docker's keys.
    Json,
    /// A custom template.
    Template(Template),
}

impl OutputFormat {
    /// Formats complete objects, as for `inspect`.
    pub(crate) fn print(&self, objects: &[Value]) -> String {
        match self {
            Self::Json => objects.iter().map(|object| format!("{object}\n")).collect(),
            Self::Table => format!("{:#}\n", Value::Array(objects.to_vec())),
            Self::Template(template) => template.print(objects),
        }
    }
}

/// A parsed template: a sequence of literal text and fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Template {
    parts: Vec<Part>,
    /// Whether the output is a table, with columns separated by tabs.
    is_table: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    /// The path to a field (empty for the whole object), and whether to print it as JSON.
    Field(Vec<String>, bool),
}

/// Parses the value of `--format`.
pub(crate) fn parse_format(text: &str) -> Result<OutputFormat, String> {
    match text {
        "" | "table" => Ok(OutputFormat::Table),
        "json" => Ok(OutputFormat::Json),
        text if text.contains("{{") => template(text).map(OutputFormat::Template),
        other => Err(format!("invalid format `{other}`: use table, json or a template such as '{{{{.Name}}}}'")),
    }
}

fn template(text: &str) -> Result<Template, String> {
    let (is_table, text) = text.strip_prefix("table ").map_or((false, text), |rest| (true, rest));
    let text = text.replace("\\t", "\t").replace("\\n", "\n");
    let (mut parts, mut rest) = (Vec::new(), text.as_str());
    while let Some((before, after)) = rest.split_once("{{") {
        let (field, after) = after.split_once("}}").ok_or_else(|| format!("`{{{{{after}` is not closed: use the form '{{{{.Name}}}}'"))?;
        parts.extend((!before.is_empty()).then(|| Part::Text(before.to_owned())));
        parts.push(parse_field(field.trim())?);
        rest = after;
    }
    parts.extend((!rest.is_empty()).then(|| Part::Text(rest.to_owned())));
    Ok(Template { parts, is_table })
}

fn parse_field(text: &str) -> Result<Part, String> {
    let (json, path) = text.strip_prefix("json ").map_or((false, text), |path| (true, path.trim()));
    let word = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match path.strip_prefix('.') {
        Some("") => Ok(Part::Field(Vec::new(), json)),
        Some(keys) if keys.split('.').all(word) => Ok(Part::Field(keys.split('.').map(str::to_owned).collect(), json)),
        _ => Err(format!(
            "unsupported template expression `{{{{{text}}}}}`: use '{{{{.Name}}}}' \
             or '{{{{json .Spec}}}}', or --format json with jq"
        )),
    }
}

impl Template {
    /// Formats one line or table row per object. A missing field is printed as `<no value>`, as in
    /// Docker.
    pub(crate) fn print(&self, objects: &[Value]) -> String {
        if !self.is_table {
            return objects.iter().map(|object| format!("{}\n", self.line(object))).collect();
        }
        let heading = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Field(path, _) => path.last().map(|key| key.to_ascii_uppercase()).unwrap_or_default(),
        };
        let headings: String = self.parts.iter().map(heading).collect();
        let rows: Vec<Vec<String>> = objects.iter().map(|object| self.line(object).split('\t').map(str::to_owned).collect()).collect();
        table(&headings.split('\t').collect::<Vec<_>>(), &rows)
    }

    /// Returns whether the output is a table, which needs all objects at once.
    pub(crate) fn is_table(&self) -> bool {
        self.is_table
    }

    /// Fails if the template names a field that the list row `object` lacks. List rows always
    /// contain all their fields, so a missing field must be a typo in the template.
    pub(crate) fn check(&self, object: &Value) -> Result<(), Failure> {
        let missing = self.parts.iter().find_map(|part| match part {
            Part::Field(path, _) => path.first().filter(|key| object.get(key.as_str()).is_none()),
            Part::Text(_) => None,
        });
        let Some(missing) = missing else { return Ok(()) };
        let there: Vec<&str> = object.as_object().into_iter().flat_map(|fields| fields.keys()).map(String::as_str).collect();
        Err(Failure::usage(format!("unknown field .{missing}")).fix(format!("use one of: {}", there.join(", "))))
    }

    fn line(&self, object: &Value) -> String {
        let text = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Field(path, json) => {
                let found = path.iter().try_fold(object, |value, key| value.get(key));
                found.map_or_else(|| "<no value>".to_owned(), |value| if *json { value.to_string() } else { format_like_go(value) })
            }
        };
        self.parts.iter().map(text).collect()
    }
}

/// Formats a value as Go's templates do.
fn format_like_go(value: &Value) -> String {
    match value {
        Value::String(text) => sanitize(text).into_owned(),
        Value::Null => "<no value>".to_owned(),
        Value::Array(items) => format!("[{}]", items.iter().map(format_like_go).collect::<Vec<_>>().join(" ")),
        Value::Object(fields) => {
            format!("map[{}]", fields.iter().map(|(key, value)| format!("{key}:{}", format_like_go(value))).collect::<Vec<_>>().join(" "))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn print(text: &str) -> Result<String, String> {
        let objects = [
            json!({ "Name": "web", "Replicas": 3, "Spec": { "Labels": { "a": "b" }, "Args": ["x", "y"] } }),
            json!({ "Name": "database", "Replicas": 1, "Spec": {} }),
        ];
        match parse_format(text)? {
            OutputFormat::Template(template) => {
                template.check(&objects[0]).map_err(|failure| format!("{}; {}", failure.what, failure.fixes.join(" ")))?;
                Ok(template.print(&objects))
            }
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn fields_are_printed_as_docker_does() {
        assert_eq!(print("{{.Name}}").unwrap(), "web\ndatabase\n");
        assert_eq!(print(r"{{ .Name }}\t{{.Replicas}}!").unwrap(), "web\t3!\ndatabase\t1!\n");
        assert_eq!(print("{{.Spec.Args}} {{.Spec.Labels}}").unwrap(), "[x y] map[a:b]\n<no value> <no value>\n");
        assert_eq!(print("{{json .Spec}}").unwrap(), "{\"Args\":[\"x\",\"y\"],\"Labels\":{\"a\":\"b\"}}\n{}\n");
        assert_eq!(print(r"table {{.Name}}\t{{.Replicas}}").unwrap(), "NAME       REPLICAS\nweb        3\ndatabase   1\n");
    }

    #[test]
    fn unknown_fields_and_unsupported_template_syntax_are_rejected() {
        assert_eq!(print("{{.Nmae}}").unwrap_err(), "unknown field .Nmae; use one of: Name, Replicas, Spec");
        for wrong in ["{{range .Spec}}{{end}}", "{{len .Name}}", "{{.Name", "{{}}", "wide"] {
            assert!(parse_format(wrong).is_err(), "{wrong}");
        }
    }
}
