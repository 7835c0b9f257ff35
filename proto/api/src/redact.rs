//! Redacted `Debug` implementations for messages that contain secrets. They print only the
//! message's name, and the build script omits the derived implementations.

use std::fmt;

use crate::pb;

macro_rules! redacted_debug {
    ($($message:ident),*) => {
        $(impl fmt::Debug for pb::$message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(stringify!($message))
            }
        })*
    };
}

redacted_debug!(InitResponse, UnlockRequest, UpdateClusterResponse, GetUnlockKeyResponse);
redacted_debug!(CreateValueRequest, WriteValueRequest, NodeValue, Hello, SetLoginRequest, FindLoginResponse);
redacted_debug!(ImportCertificateRequest, SetIssuerRequest, AddChannelRequest, SetVariablesRequest);
redacted_debug!(BackupTargetSettings, JobRepository, JobResult, OpenJob);
redacted_debug!(AdoptHostMessage, AdoptResponse, Adoption);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_the_unlock_key() {
        assert_eq!(format!("{:?}", pb::UnlockRequest { key: "CU1-7".to_owned() }), "UnlockRequest");
    }
}
