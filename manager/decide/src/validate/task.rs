//! Validates a task spec's resources and restart policy. The container and the placement have their
//! own modules.

use cluster_types::{Limits, Reservation, RestartPolicy, TaskSpec, bytes, limits};

use super::{Problems, container, duration, networks, placement};

pub(super) fn check(problems: &mut Problems, task: &TaskSpec) {
    problems.within("container", |problems| container::check(problems, task));
    networks::attachments(problems, task);
    problems.within("reservation", |problems| reservation(problems, task.reservation));
    problems.within("limits", |problems| limit(problems, task.limits, task.reservation));
    problems.within("restart", |problems| restart(problems, task.restart));
    if let Some(after) = task.on_node_lost.delay() {
        duration(problems, "on_node_lost", after);
    }
    problems.within("placement", |problems| placement::check(problems, &task.placement));
    placement::generic(problems, &task.generic);
}

fn reservation(problems: &mut Problems, reservation: Reservation) {
    cpus(problems, reservation.nano_cpus);
    memory(problems, reservation.memory);
}

fn limit(problems: &mut Problems, limit: Limits, reserved: Reservation) {
    cpus(problems, limit.nano_cpus);
    memory(problems, limit.memory);
    if limit.nano_cpus > 0 && limit.nano_cpus < reserved.nano_cpus {
        problems.add("nano_cpus", "must not be less than the CPU reservation");
    }
    if limit.memory > 0 && limit.memory < reserved.memory {
        problems.add("memory", format!("must not be less than the memory reservation of {}", bytes::format_bytes(reserved.memory)));
    }
    if limit.pids > limits::MAX_PIDS {
        problems.add("pids", format!("{} exceeds the kernel's maximum of {}", limit.pids, limits::MAX_PIDS));
    }
}

fn cpus(problems: &mut Problems, nano_cpus: u64) {
    if nano_cpus != 0 && !(limits::MIN_NANO_CPUS..=limits::MAX_NANO_CPUS).contains(&nano_cpus) {
        problems.add("nano_cpus", "must be from 0.001 to 10000 CPUs, or 0 for none");
    }
}

fn memory(problems: &mut Problems, memory: u64) {
    if memory != 0 && !(limits::MIN_MEMORY_BYTES..=limits::MAX_MEMORY_BYTES).contains(&memory) {
        problems.add("memory", format!("{} is out of range: must be from 4 MiB to 64 TiB, or 0 for none", bytes::format_bytes(memory)));
    }
}

fn restart(problems: &mut Problems, restart: RestartPolicy) {
    duration(problems, "delay", restart.delay);
    duration(problems, "max_delay", restart.max_delay);
    duration(problems, "window", restart.window);
    if restart.max_attempts > limits::MAX_RESTART_ATTEMPTS {
        let most = limits::MAX_RESTART_ATTEMPTS;
        problems.add("max_attempts", format!("{} is too many: must be at most {most}, or 0 for no limit", restart.max_attempts));
    }
}
