//! Explores every order of successes, partial failures and requests, against a model of what the steps do.

use super::*;

/// What may be the case on the hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    docker_runs: bool,
    cluster_runs: bool,
    cluster_has_data: bool,
    is_protected: bool,
    is_held: bool,
}

/// Returns the world after a step has had its whole effect, and panics if the step endangers the data.
fn perform(step: Step, mut world: World) -> World {
    world.is_held |= step.holds_ports();
    match step {
        Step::Protect => world.is_protected = true,
        Step::StopDocker => world.docker_runs = false,
        Step::TakeVolumes => world.cluster_has_data = true,
        Step::Start => world.cluster_runs = true,
        Step::Release | Step::ReleaseReturn => world.is_held = false,
        Step::Stop => world.cluster_runs = false,
        Step::ReturnVolumes => world.cluster_has_data = false,
        Step::StartDocker => world.docker_runs = true,
        Step::CleanUp => world.is_protected = false,
        _ => {}
    }
    assert!(!world.docker_runs || !world.cluster_has_data, "{step:?} {world:?}");
    assert!(!world.cluster_runs || world.cluster_has_data, "{step:?} {world:?}");
    assert!(world.docker_runs || world.is_protected, "{step:?} {world:?}");
    world
}

#[test]
fn every_order_of_steps_keeps_one_writer_and_rests_with_one_side_serving() {
    let first = World { docker_runs: true, cluster_runs: false, cluster_has_data: false, is_protected: false, is_held: false };
    let (mut open, mut seen) = (vec![(Adoption::default(), first)], BTreeSet::new());
    while let Some((adoption, world)) = open.pop() {
        if !seen.insert((adoption.step, adoption.reversed_by.is_empty(), world)) {
            continue;
        }
        let changed = |change: fn(&mut Adoption)| {
            let mut next = adoption.clone();
            change(&mut next);
            next
        };
        let after = perform(adoption.step, world);
        open.extend([world, after].map(|world| (changed(|it| _ = it.reverse()), world)));
        if adoption.step.next().is_some() {
            open.push((changed(Adoption::advance), after));
            open.extend([world, after].map(|world| (changed(|it| it.fail("failed".to_owned())), world)));
        } else {
            assert_eq!((world.docker_runs, world.cluster_runs), (adoption.step.is_return(), !adoption.step.is_return()), "{adoption:?}");
            assert!(world.is_protected != world.docker_runs, "{adoption:?}");
        }
    }
    assert_eq!(BTreeSet::from_iter(seen.iter().map(|(step, ..)| *step)).len(), 16, "all steps before the finish are reached");
}

#[test]
fn only_the_first_failure_turns_an_adoption_around() {
    let mut adoption = Adoption { step: Step::Start, ..Adoption::default() };
    adoption.fail("web exits".to_owned());
    adoption.fail("w1 is down".to_owned());
    assert_eq!((adoption.step, adoption.reversed_by.as_str(), adoption.error.as_str()), (Step::Stop, "web exits", "w1 is down"));
    adoption.advance();
    assert_eq!((adoption.step, adoption.error.as_str()), (Step::ReturnVolumes, ""));
}
