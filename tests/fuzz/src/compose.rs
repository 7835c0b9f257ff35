//! Fuzzes the Compose loader and the conversion to a stack. Each input must be rejected with short
//! messages, or print as valid YAML.
//!
//! Form feeds divide an input into the files of one project, in the order of [`FILES`].

use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, stack};
use cluster_compose::{Diagnostic, FileSystem, LoadRequest, load};

use crate::Target;

const FILES: [&str; 4] = ["/project/compose.yaml", "/project/.env", "/project/other.yaml", "/project/compose.override.yaml"];
const FORM_FEED: u8 = 0x0c;
const MAX_DIAGNOSTIC_CHARS: usize = 2_000;

pub(crate) fn open() -> Target {
    let request = LoadRequest { directory: "/project".to_owned(), profiles: vec!["*".to_owned()], ..LoadRequest::default() };
    Box::new(move |input| {
        let loaded = match load(&request, &Files(input)) {
            Ok(loaded) => loaded,
            Err(errors) => {
                assert!(!errors.0.is_empty(), "a project is rejected without a reason");
                return assert_short(&errors.0);
            }
        };
        assert_short(&loaded.warnings);
        if let Err(errors) = stack(&loaded, &Files(input)) {
            assert_short(&errors.0);
        }
        let printed = loaded.project.to_yaml();
        if let Err(errors) = load(&request, &Files(printed.as_bytes())) {
            assert!(!errors.0.iter().any(|error| error.what.starts_with("invalid YAML")), "{errors}\n{printed}");
        }
    })
}

fn assert_short(diagnostics: &[Diagnostic]) {
    for text in diagnostics.iter().map(ToString::to_string) {
        assert!(text.chars().count() <= MAX_DIAGNOSTIC_CHARS, "{text}");
    }
}

struct Files<'a>(&'a [u8]);

impl FileSystem for Files<'_> {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        let mut files = FILES.into_iter().zip(self.0.split(|byte| *byte == FORM_FEED));
        Ok(files.find(|(name, _)| *name == path).map(|(_, content)| content.to_vec()))
    }
}

impl LocalFiles for Files<'_> {
    fn read_entry(&self, path: &str) -> Result<LocalEntry, String> {
        let other = if path.ends_with("missing") { LocalEntry::Missing } else { LocalEntry::Directory };
        Ok(self.read(path)?.map_or(other, LocalEntry::File))
    }

    fn read_tree(&self, path: &str) -> Result<Option<LocalTree>, String> {
        let entry = self.read_entry(path)?;
        let is_file = matches!(entry, LocalEntry::File(..));
        Ok((entry != LocalEntry::Missing).then(|| LocalTree {
            is_file,
            digest: "0".to_owned(),
            data: Some(vec![0]),
            ..LocalTree::default()
        }))
    }
}
