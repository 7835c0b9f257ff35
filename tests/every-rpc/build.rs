//! Compiles the API's `.proto` files into the descriptors from which `every_rpc` generates its requests.

use std::path::PathBuf;

const DIRECTORY: &str = "../../proto/api/proto";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed={DIRECTORY}");
    let mut files = Vec::new();
    for entry in std::fs::read_dir(format!("{DIRECTORY}/cluster/v1"))? {
        files.push(PathBuf::from("cluster/v1").join(entry?.file_name()));
    }
    files.sort();
    let descriptors = protox::Compiler::new([DIRECTORY])?.open_files(files)?.encode_file_descriptor_set();
    Ok(std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("descriptors.bin"), descriptors)?)
}
