//! Restores Docker's spelling of the keys in a request. Clients may use any case, but expect
//! Docker's spelling when they read the values back.

use serde_json::Value;

/// The keys of `HostConfig`, a health check, a network and an endpoint, including nested ones.
const KEYS: &str = "Binds ContainerIDFile LogConfig Type Config NetworkMode PortBindings HostIp HostPort RestartPolicy Name \
    MaximumRetryCount AutoRemove VolumeDriver VolumesFrom ConsoleSize Annotations CapAdd CapDrop CgroupnsMode Dns DnsOptions DnsSearch \
    ExtraHosts GroupAdd IpcMode Cgroup Links OomScoreAdj PidMode Privileged PublishAllPorts ReadonlyRootfs SecurityOpt StorageOpt Tmpfs \
    UTSMode UsernsMode ShmSize Sysctls Runtime Isolation CpuShares Memory NanoCpus CgroupParent BlkioWeight BlkioWeightDevice \
    BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps Path Rate Weight CpuPeriod CpuQuota \
    CpuRealtimePeriod CpuRealtimeRuntime CpusetCpus CpusetMems Devices PathOnHost PathInContainer CgroupPermissions DeviceCgroupRules \
    DeviceRequests Driver Count DeviceIDs Capabilities Options KernelMemory KernelMemoryTCP MemoryReservation MemorySwap \
    MemorySwappiness OomKillDisable PidsLimit Ulimits Soft Hard CpuCount CpuPercent IOMaximumIOps IOMaximumBandwidth Mounts Source \
    Target ReadOnly Consistency BindOptions Propagation NonRecursive CreateMountpoint VolumeOptions NoCopy Labels Subpath DriverConfig \
    TmpfsOptions SizeBytes Mode MaskedPaths ReadonlyPaths Init Test Interval Timeout Retries StartPeriod StartInterval Scope Internal \
    Attachable Ingress EnableIPv4 EnableIPv6 IPAM Subnet IPRange Gateway AuxiliaryAddresses Container EndpointConfig Aliases \
    MacAddress DriverOpts GwPriority IPAMConfig IPv4Address IPv6Address LinkLocalIPs";

/// The objects whose own keys the user chooses.
const MAPS: [&str; 9] =
    ["Annotations", "AuxiliaryAddresses", "Config", "DriverOpts", "Labels", "Options", "StorageOpt", "Sysctls", "Tmpfs"];

/// Returns the value with each known key spelled as Docker spells it.
pub(crate) fn canonical(value: &Value) -> Value {
    let field = |(key, value): (&String, &Value)| {
        let key = KEYS.split(' ').find(|known| known.eq_ignore_ascii_case(key)).unwrap_or(key);
        (key.to_owned(), if value.is_object() && MAPS.contains(&key) { value.clone() } else { canonical(value) })
    };
    match value {
        Value::Object(fields) => Value::Object(fields.iter().map(field).collect()),
        Value::Array(items) => items.iter().map(canonical).collect(),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn field_names_are_respelled_but_map_keys_are_not() {
        let given = json!({ "CPUShares": 5, "portbindings": { "80/tcp": [{ "HostIP": "" }] }, "mounts": [{ "labels": { "name": "a" } }] });
        let wanted = json!({ "CpuShares": 5, "PortBindings": { "80/tcp": [{ "HostIp": "" }] }, "Mounts": [{ "Labels": { "name": "a" } }] });
        assert_eq!(canonical(&given), wanted);
    }
}
