//! The limits on a build's input. They bound the memory, stack and CPU time that a build can take
//! from the daemon. Large real Dockerfiles have about 650 lines and 60 stages.

/// The maximum size of a Dockerfile with its heredocs, of a `.dockerignore` file, and of all
/// `ONBUILD` triggers of an image.
pub const MAX_FILE_BYTES: usize = 1 << 20;
/// The maximum number of stages.
pub const MAX_STAGES: usize = 1_000;
/// The maximum number of layers in a stage, which is the limit of overlayfs.
pub const MAX_STAGE_LAYERS: usize = 500;
/// The maximum number of flags of one instruction.
pub const MAX_FLAGS: usize = 256;
/// The maximum number of sources of one `COPY` or `ADD` instruction.
pub const MAX_SOURCES: usize = 1_000;
/// The maximum number of variables in a stage.
pub const MAX_VARIABLES: usize = 10_000;
/// The maximum nesting depth of `${...}` expressions.
pub const MAX_NESTING: usize = 64;
/// The maximum size of one word or heredoc after expansion.
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// The maximum size of a command and its environment, which is the default limit of Linux.
pub const MAX_COMMAND_BYTES: usize = 2 << 20;
/// The maximum total size of everything that the evaluation of a Dockerfile produces: expanded
/// values, the environments of commands, and the state that each stage inherits.
pub const MAX_EVALUATED_BYTES: usize = 64 << 20;
/// The maximum total number of comparisons for patterns in expressions such as `${name#pattern}`.
pub const MAX_MATCH_STEPS: usize = 10_000_000;
/// The maximum total size of the paths that the wildcards of one instruction visit.
pub const MAX_WILDCARD_BYTES: usize = 64 << 20;
/// The maximum length of a working directory, destination, mount point or image name. It is the
/// path limit of Linux.
pub const MAX_PATH_BYTES: usize = 4_096;
/// The maximum depth of directories in the build context and in a new layer.
pub const MAX_DIRECTORY_DEPTH: usize = 256;
/// The maximum size of an image's configuration and history. Nodes do not pull a larger one.
pub const MAX_CONFIG_BYTES: usize = 8 << 20;
/// The maximum number of characters that a message quotes from one line.
pub const MAX_QUOTED_CHARS: usize = 300;

/// Checks the depth of a directory.
///
/// # Errors
/// Fails if `depth` exceeds [`MAX_DIRECTORY_DEPTH`].
pub fn check_depth(depth: usize) -> Result<(), String> {
    if depth > MAX_DIRECTORY_DEPTH { Err(format!("directories are nested more than {MAX_DIRECTORY_DEPTH} levels deep")) } else { Ok(()) }
}
