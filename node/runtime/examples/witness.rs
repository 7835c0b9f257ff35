//! A minimal runc-compatible runtime built on libcontainer, for the test that compares container
//! environments: `witness --root STATE run --bundle BUNDLE NAME`.

use std::error::Error;

use libcontainer::container::builder::ContainerBuilder;
use libcontainer::syscall::syscall::SyscallType;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, _, state, _, _, bundle, name] = arguments.as_slice() else {
        return Err("usage: witness --root STATE run --bundle BUNDLE NAME".into());
    };
    std::fs::create_dir_all(state)?;
    let builder = ContainerBuilder::new(name.clone(), SyscallType::default()).with_root_path(state)?;
    let mut container = builder.as_init(bundle).with_systemd(false).with_detach(false).build()?;
    container.start()?;
    while nix::sys::wait::wait().is_ok() {}
    Ok(container.delete(true)?)
}
