//! `cluster registry trust`: prints or installs the CA certificate that clients need to verify the
//! built-in registry.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};

use crate::print;

/// The certificate directories of Docker, Podman and containerd. Each has one subdirectory per
/// registry.
const CERT_DIRS: [(&str, &str); 3] = [
    ("docker", "/etc/docker/certs.d"),
    ("podman, buildah and skopeo", "/etc/containers/certs.d"),
    ("containerd", "/etc/containerd/certs.d"),
];

/// Arguments of `cluster registry trust`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Make this host trust the registry of every node
  sudo cluster registry trust --write")]
pub(crate) struct Trust {
    /// Registry addresses, as they appear in image names [default: the addresses of all nodes]
    #[arg(value_name = "HOST:PORT")]
    registries: Vec<String>,
    /// Install the CA certificate on this host. By default, the certificate and its install paths
    /// are only printed
    #[arg(long)]
    write: bool,
}

impl Trust {
    /// Prints the CA certificate, or installs it with `--write`.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let found = client.read(client.images().list_keepers(pb::ListKeepersRequest {})).await?;
        let registries =
            if self.registries.is_empty() { found.keepers.into_iter().map(|holder| holder.address).collect() } else { self.registries };
        if self.write {
            return registries.iter().try_for_each(|registry| install_certificate(registry, &found.root_pem));
        }
        for (who, directory) in CERT_DIRS {
            print::status(&format!("{who}: {directory}/HOST:PORT/ca.crt"));
        }
        print::status(&format!(
            "Save the certificate at the paths above for each registry ({}), or run: cluster registry trust --write",
            registries.join(", ")
        ));
        print::data(&found.root_pem)
    }
}

fn install_certificate(registry: &str, certificate: &str) -> Result<(), Failure> {
    if registry.is_empty() || registry.contains('/') || registry.starts_with('.') {
        return Err(Failure::usage(format!("invalid registry `{registry}`: expected HOST:PORT")));
    }
    for (who, directory) in CERT_DIRS {
        let directory = PathBuf::from(directory).join(registry);
        let mut written = write_file(&directory, "ca.crt", certificate);
        if who == "containerd" {
            let hosts =
                format!("server = \"https://{registry}\"\n\n[host.\"https://{registry}\"]\n  ca = \"{}/ca.crt\"\n", directory.display());
            written = written.and_then(|()| write_file(&directory, "hosts.toml", &hosts));
        }
        written.map_err(|error| {
            Failure::usage(format!("cannot write {}: {error}", directory.display()))
                .fix("run it as root: sudo cluster registry trust --write")
        })?;
    }
    print::status(&format!("ok  Docker, Podman and containerd on this host now trust {registry}"));
    Ok(())
}

fn write_file(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    fs::write(directory.join(name), text)
}
