//! Tests the seccomp filter with a real 32-bit program.

use std::os::unix::fs::PermissionsExt as _;

use super::fixture::Host;

/// Builds a static i386 executable that makes one system call with one argument and exits with its
/// errno.
fn i386_program(number: u32, argument: u32) -> Vec<u8> {
    const BASE: u32 = 0x0804_8000;
    const HEADERS: u32 = 52 + 32;
    let words = |values: &[u32]| values.iter().flat_map(|value| value.to_le_bytes()).collect::<Vec<u8>>();
    let code = [
        &[0xb8][..], // mov eax, number
        &number.to_le_bytes(),
        &[0xbb], // mov ebx, argument
        &argument.to_le_bytes(),
        &[0xcd, 0x80],       // int 0x80
        &[0xf7, 0xd8],       // neg eax
        &[0x89, 0xc3],       // mov ebx, eax
        &[0xb8, 1, 0, 0, 0], // mov eax, 1 (exit)
        &[0xcd, 0x80],       // int 0x80
    ]
    .concat();
    let size = HEADERS + u32::try_from(code.len()).unwrap();
    let identity = b"\x7fELF\x01\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    // An executable for i386 with one program header, which loads the whole file.
    let header = words(&[2 | 3 << 16, 1, BASE + HEADERS, 52, 0, 0, 52 | 32 << 16, 1, 0]);
    [identity, header, words(&[1, 0, BASE, BASE, size, size, 5, 0x1000]), code].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn i386_programs_run_with_the_same_restrictions() {
    // Without the filter, each of the refused calls would succeed or fail with another error.
    let calls = [
        ("sched_yield", 158, 0, 0),
        ("unshare", 310, 0, libc::EPERM),
        ("keyctl", 288, 0, libc::EPERM),
        ("socket-af-alg", 359, 38, libc::EPERM),
        ("socketcall-socket", 102, 1, libc::EPERM),
        ("socketcall-bind", 102, 2, libc::EFAULT),
        ("clone3", 435, 0, libc::ENOSYS),
        ("unknown", 1000, 0, libc::ENOSYS),
    ];
    let host = Host::new().await;
    let (mut script, mut expected) = (String::new(), String::new());
    for (name, number, argument, error) in calls {
        let path = host.dir.path().join("image").join(name);
        std::fs::write(&path, i386_program(number, argument)).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        script += &format!("/{name}; echo {name} $?\n");
        expected += &format!("{name} {error}\n");
    }
    assert_eq!(host.run(&script, |_| {}).await.0, expected);
}
