//! A table of single changes, and whether each makes the last step run again.

use std::fs::{self, File, FileTimes, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown, symlink};
use std::path::Path;
use std::time::SystemTime;

use super::fixture::BuildFixture;

/// A description, a change to the context, and the Dockerfile steps before and after.
type Row = (&'static str, fn(&Path), &'static str, &'static str);

fn nothing(_: &Path) {}

fn mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

const CACHE_HITS: &[Row] = &[
    (
        "the time of a file",
        |d| File::open(d.join("d/f")).unwrap().set_times(FileTimes::new().set_modified(SystemTime::UNIX_EPOCH)).unwrap(),
        "COPY d /d",
        "",
    ),
    ("whose a file is", |d| chown(d.join("d/f"), Some(7), Some(7)).unwrap(), "COPY d /d", ""),
    ("another file", |d| fs::write(d.join("other"), "x").unwrap(), "COPY d /d", ""),
    ("the mode of the folder itself", |d| mode(&d.join("d"), 0o700), "COPY d /d", ""),
    ("a mode that is overridden", |d| mode(&d.join("d/f"), 0o600), "COPY --chmod=755 d /d", ""),
    ("a comment in the Dockerfile", nothing, "COPY . /d", "# hello\nCOPY . /d"),
    ("LABEL", nothing, "LABEL a=1\nRUN true", "LABEL a=2\nRUN true"),
    ("CMD", nothing, "CMD a\nRUN true", "CMD b\nRUN true"),
    ("EXPOSE", nothing, "EXPOSE 1\nRUN true", "EXPOSE 2\nRUN true"),
    ("VOLUME", nothing, "VOLUME /a\nRUN true", "VOLUME /b\nRUN true"),
    ("SHELL of an exec form", nothing, "RUN [\"sh\", \"-c\", \"true\"]", "SHELL [\"/bin/sh\", \"-ec\"]\nRUN [\"sh\", \"-c\", \"true\"]"),
    ("a stage's name", nothing, "FROM base AS a\nRUN true", "FROM base AS b\nRUN true"),
    ("ENV, USER and ARG above a COPY", nothing, "COPY d /d", "ENV A=1\nUSER 5\nARG B=1\nCOPY d /d"),
    ("line breaks in a command", nothing, "RUN echo a b", "RUN echo \\\n# why\na b"),
    ("the word of a heredoc", nothing, "RUN <<A\necho a\nA", "RUN <<B\necho a\nB"),
    ("the word of a script", nothing, "RUN <<A\n#!/bin/sh\necho a\nA", "RUN <<B\n#!/bin/sh\necho a\nB"),
    (
        "a stage that did something else with the same outcome",
        nothing,
        "RUN echo a >/f\nFROM base\nCOPY --from=0 /f /f",
        "RUN echo  a >/f\nFROM base\nCOPY --from=0 /f /f",
    ),
    ("what a linked copy stands on", nothing, "COPY --link d /d", "RUN true\nCOPY --link d /d"),
];

const CACHE_MISSES: &[Row] = &[
    ("content", |d| fs::write(d.join("d/f"), "other").unwrap(), "COPY d /d", ""),
    ("the mode of a file", |d| mode(&d.join("d/f"), 0o700), "COPY d /d", ""),
    (
        "where a link leads",
        |d| {
            fs::remove_file(d.join("d/l")).unwrap();
            symlink("b", d.join("d/l")).unwrap();
        },
        "COPY d /d",
        "",
    ),
    ("a name", |d| fs::rename(d.join("d/f"), d.join("d/g")).unwrap(), "COPY d /d", ""),
    ("a Dockerfile that is named", nothing, "COPY Dockerfile /d", "# hello\nCOPY Dockerfile /d"),
    ("ENV above a RUN", nothing, "ENV A=1\nRUN true", "ENV A=2\nRUN true"),
    ("USER above a RUN", nothing, "RUN true", "USER 5\nRUN true"),
    ("SHELL above a RUN", nothing, "RUN true", "SHELL [\"/bin/sh\", \"-ec\"]\nRUN true"),
    ("ARG above a RUN that does not use it", nothing, "ARG A=1\nRUN true", "ARG A=2\nRUN true"),
    ("WORKDIR above anything", nothing, "WORKDIR /a\nCOPY d /d", "WORKDIR /b\nCOPY d /d"),
    ("blanks in a command", nothing, "RUN echo a b", "RUN echo a  b"),
    ("the lines of a heredoc", nothing, "RUN <<A\necho a\nA", "RUN <<A\necho b\nA"),
    ("any step above", nothing, "RUN true\nRUN echo a", "RUN true 1\nRUN echo a"),
    ("the network", nothing, "RUN true", "RUN --network=none true"),
    (
        "another outcome of a stage",
        nothing,
        "RUN echo a >/f\nFROM base\nCOPY --from=0 /f /f",
        "RUN echo b >/f\nFROM base\nCOPY --from=0 /f /f",
    ),
    (
        "whose the files of a stage are",
        nothing,
        "RUN echo >/f\nFROM base\nCOPY --from=0 /f /f",
        "RUN echo >/f; chown 5 /f\nFROM base\nCOPY --from=0 /f /f",
    ),
];

/// Returns whether the last step is cached after a change.
async fn is_cached(bench: &BuildFixture, (what, change, before, after): &Row) -> bool {
    let context = bench.context();
    fs::remove_dir_all(&context).unwrap();
    fs::create_dir_all(context.join("d")).unwrap();
    fs::write(context.join("d/f"), what).unwrap();
    symlink("a", context.join("d/l")).unwrap();
    let whole = |steps: &str| format!("FROM base\nENV ROW=\"{what}\"\n{steps}\n");
    let write = |recipe: &str| fs::write(context.join("Dockerfile"), recipe).unwrap();
    let first = whole(before);
    write(&first);
    bench.build(&first).await;
    change(&context);
    let second = if after.is_empty() { first } else { whole(after) };
    write(&second);
    bench.build(&second).await.1.last().unwrap().1
}

#[tokio::test(flavor = "multi_thread")]
async fn only_steps_affected_by_a_change_are_rebuilt() {
    let bench = BuildFixture::new().await;
    let mut wrong = Vec::new();
    for (rows, found) in [(CACHE_HITS, true), (CACHE_MISSES, false)] {
        for row in rows {
            if is_cached(&bench, row).await != found {
                wrong.push(format!("{} (should be {})", row.0, if found { "found" } else { "done again" }));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
