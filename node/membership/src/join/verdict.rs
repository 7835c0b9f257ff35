//! Converts the probe results between this host and a manager into check results, or into an error
//! with the cause and a fix. This module performs no I/O.

use std::net::Ipv4Addr;

use cluster_api::ApiError;
use cluster_network::probe::ReceivedProbes;

/// One endpoint of the probed path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProbeEndpoint {
    pub(super) address: Ipv4Addr,
    /// The MTU of the endpoint's interface, which is the size of its large probes.
    pub(super) mtu: u32,
}

/// The probed path between this host and the manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProbeEndpoints {
    pub(super) here: ProbeEndpoint,
    pub(super) there: ProbeEndpoint,
    /// This host's interface.
    pub(super) interface: String,
    /// The overlay's UDP port on both hosts.
    pub(super) port: u16,
}

/// The result of a probe exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProbeOutcome {
    pub(super) ends: ProbeEndpoints,
    /// The probes that this host received from the manager.
    pub(super) here: ReceivedProbes,
    /// The probes that the manager received from this host.
    pub(super) there: ReceivedProbes,
    /// The error that this host got while sending, if any.
    pub(super) here_error: Option<String>,
    /// The error that the manager got while sending, if any.
    pub(super) there_error: Option<String>,
}

impl ProbeEndpoints {
    /// Returns the error for an overlay port that another program on this host uses.
    pub(super) fn port_in_use(&self, how: &str) -> ApiError {
        let port = self.port;
        failed(
            format!(
                "the check `data port` failed: UDP port {port} of this host ({}) is {how}; the cluster's overlay needs it",
                self.here.address
            ),
            "stop the program that uses the port, or create the cluster with another port (`cluster init --data-port`)".to_owned(),
        )
    }
}

/// Returns the result messages of the `data port` and `mtu` checks.
///
/// # Errors
/// The port is blocked, or MTU-sized packets are dropped, in either direction.
pub(super) fn evaluate(outcome: &ProbeOutcome) -> Result<[String; 2], ApiError> {
    let ProbeEndpoints { here, there, port, .. } = &outcome.ends;
    // A probe of either size proves that the port is open.
    let passes = |arrived: ReceivedProbes| arrived.small || arrived.full;
    if !passes(outcome.here) || !passes(outcome.there) {
        return Err(port_blocked(outcome, passes(outcome.here), passes(outcome.there)));
    }
    if !outcome.here.full || !outcome.there.full {
        return Err(mtu_mismatch(outcome));
    }
    let size = here.mtu.min(there.mtu);
    Ok([
        format!("UDP {port} is open both ways between {} and {}", here.address, there.address),
        format!("packets of {size} bytes pass both ways"),
    ])
}

/// Like [`evaluate`], for an encrypted overlay, which adapts to a path that drops large packets.
pub(super) fn evaluate_encrypted(outcome: &ProbeOutcome) -> Result<[String; 2], ApiError> {
    let any_size = |arrived: ReceivedProbes| ReceivedProbes { full: arrived.full || arrived.small, ..arrived };
    let [port, mtu] = evaluate(&ProbeOutcome { here: any_size(outcome.here), there: any_size(outcome.there), ..outcome.clone() })?;
    let is_narrow = !outcome.here.full || !outcome.there.full;
    Ok([port, if is_narrow { "full-size packets are dropped, so the overlay will send smaller ones".to_owned() } else { mtu }])
}

/// Returns the error for a port that is blocked in one or both directions.
fn port_blocked(outcome: &ProbeOutcome, arrives_here: bool, arrives_there: bool) -> ApiError {
    let (here, there, port) = (outcome.ends.here.address, outcome.ends.there.address, outcome.ends.port);
    let (this, manager) = (format!("this host ({here})"), format!("the manager's host ({there})"));
    let way = match (arrives_here, arrives_there) {
        (false, true) => format!("no packet from {manager} arrives at UDP port {port} of {this}; the opposite direction works"),
        (true, _) => format!("no packet from {this} arrives at UDP port {port} of {manager}; the opposite direction works"),
        (false, false) => format!("UDP port {port} is blocked in both directions between {this} and {manager}"),
    };
    let refused = [(arrives_there, &outcome.here_error, &this), (arrives_here, &outcome.there_error, &manager)];
    let refused = refused.into_iter().filter(|(arrives, ..)| !arrives);
    let causes: String =
        refused.filter_map(|(_, last_error, host)| Some(format!(" ({host} could not send: {})", last_error.as_ref()?))).collect();
    let open = match (arrives_here, arrives_there) {
        (false, true) => format!("allow UDP {port} from {there} in the firewall of this host and in any firewall between the hosts"),
        (true, _) => {
            format!("allow UDP {port} from {here} in the firewall of the manager's host {there} and in any firewall between the hosts")
        }
        (false, false) => {
            format!("allow UDP {port} between {here} and {there} in the firewalls of both hosts and in any firewall between them")
        }
    };
    failed(format!("the check `data port` failed: {way}{causes}"), open)
}

/// Returns the error for a path that carries small packets but drops MTU-sized ones.
fn mtu_mismatch(outcome: &ProbeOutcome) -> ApiError {
    let ProbeEndpoints { here, there, interface, .. } = &outcome.ends;
    let lost = |from: &ProbeEndpoint, to: &ProbeEndpoint| format!("of {} bytes from {} to {}", from.mtu, from.address, to.address);
    let ways: Vec<String> = [(outcome.here.full, lost(there, here)), (outcome.there.full, lost(here, there))]
        .into_iter()
        .filter_map(|(passes, way)| (!passes).then_some(way))
        .collect();
    let what = format!(
        "the check `mtu` failed: packets {} are dropped, but small packets arrive: the MTU is {} \
         on {interface} of this host ({}) and {} on the manager's host ({})",
        ways.join(" and "),
        here.mtu,
        here.address,
        there.mtu,
        there.address
    );
    let fix = if here.mtu == there.mtu {
        "lower the MTU of both hosts' interfaces to the MTU of the network between them, or raise the network's MTU"
    } else {
        "set the same MTU on both hosts' interfaces, no larger than the MTU of the network between them"
    };
    failed(what, format!("{fix} (on this host: `ip link set dev {interface} mtu BYTES`)"))
}

fn failed(what: String, fix: String) -> ApiError {
    ApiError::precondition(what).hint(format!("{fix}; nothing was changed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: ReceivedProbes = ReceivedProbes { small: true, full: true };
    const SMALL: ReceivedProbes = ReceivedProbes { small: true, full: false };
    const NONE: ReceivedProbes = ReceivedProbes { small: false, full: false };

    fn outcome(here: ReceivedProbes, there: ReceivedProbes) -> ProbeOutcome {
        let ends = ProbeEndpoints {
            here: ProbeEndpoint { address: Ipv4Addr::new(10, 0, 0, 2), mtu: 1500 },
            there: ProbeEndpoint { address: Ipv4Addr::new(10, 0, 0, 1), mtu: 9000 },
            interface: "eth0".to_owned(),
            port: 4789,
        };
        ProbeOutcome { ends, here, there, here_error: None, there_error: None }
    }

    fn message_and_hint(outcome: &ProbeOutcome) -> (String, String) {
        let error = evaluate(outcome).unwrap_err();
        (error.message, error.hint.unwrap())
    }

    #[test]
    fn passed_checks_are_reported() {
        let [data_port, mtu] = evaluate(&outcome(ALL, ALL)).unwrap();
        assert_eq!(data_port, "UDP 4789 is open both ways between 10.0.0.2 and 10.0.0.1");
        assert_eq!(mtu, "packets of 1500 bytes pass both ways");
        let lost_a_small_one = ReceivedProbes { small: false, full: true };
        assert!(evaluate(&outcome(lost_a_small_one, ALL)).is_ok());
    }

    #[test]
    fn errors_name_the_blocked_direction() {
        let (what, fix) = message_and_hint(&outcome(NONE, ALL));
        assert!(what.contains("no packet from the manager's host (10.0.0.1) arrives at UDP port 4789 of this host (10.0.0.2)"), "{what}");
        assert_eq!(
            fix,
            "allow UDP 4789 from 10.0.0.1 in the firewall of this host and in any firewall between the hosts; nothing was changed"
        );
        let (what, fix) = message_and_hint(&outcome(ALL, NONE));
        assert!(what.contains("no packet from this host (10.0.0.2) arrives at UDP port 4789 of the manager's host (10.0.0.1)"), "{what}");
        assert!(fix.contains("from 10.0.0.2 in the firewall of the manager's host 10.0.0.1"), "{fix}");
        assert!(message_and_hint(&outcome(NONE, NONE)).0.contains("in both directions"));
    }

    #[test]
    fn send_errors_are_reported_for_the_blocked_direction() {
        let failed_probe = |here, there| ProbeOutcome {
            here_error: Some("not permitted".to_owned()),
            there_error: Some("too long".to_owned()),
            ..outcome(here, there)
        };
        let (what, _) = message_and_hint(&failed_probe(ALL, NONE));
        assert!(what.ends_with("(this host (10.0.0.2) could not send: not permitted)"), "{what}");
        let (what, _) = message_and_hint(&failed_probe(NONE, SMALL));
        assert!(what.ends_with("(the manager's host (10.0.0.1) could not send: too long)"), "{what}");
    }

    #[test]
    fn mtu_errors_name_the_sizes_and_the_interface() {
        let (what, fix) = message_and_hint(&outcome(SMALL, ALL));
        assert!(what.contains("packets of 9000 bytes from 10.0.0.1 to 10.0.0.2 are dropped"), "{what}");
        assert!(what.contains("1500 on eth0 of this host") && !what.contains("from 10.0.0.2"), "{what}");
        assert!(fix.contains("the same MTU") && fix.contains("dev eth0"), "{fix}");
        let mut same = outcome(SMALL, SMALL);
        same.ends.there.mtu = 1500;
        let (what, fix) = message_and_hint(&same);
        assert!(what.contains("from 10.0.0.1 to 10.0.0.2 and of 1500 bytes from 10.0.0.2 to 10.0.0.1"), "{what}");
        assert!(fix.contains("to the MTU of the network between them"), "{fix}");
    }

    #[test]
    fn a_port_conflict_names_the_owner() {
        let error = outcome(ALL, ALL).ends.port_in_use("taken by `dockerd` (process 7)");
        assert!(error.message.contains("UDP port 4789 of this host (10.0.0.2) is taken by `dockerd` (process 7)"), "{error}");
    }
}
