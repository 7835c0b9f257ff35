//! Messages whose content is in no log: printing one says its name alone. The build leaves their own printing out.

use std::fmt;

use crate::pb;

macro_rules! hidden {
    ($($message:ident),*) => {
        $(impl fmt::Debug for pb::$message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(stringify!($message))
            }
        })*
    };
}

hidden!(InitResponse, UnlockRequest, UpdateClusterResponse, GetUnlockKeyResponse);
hidden!(CreateValueRequest, WriteValueRequest, NodeValue, Hello, SetLoginRequest, FindLoginResponse);
hidden!(ImportCertificateRequest, SetIssuerRequest);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_message_has_no_key() {
        assert_eq!(format!("{:?}", pb::UnlockRequest { key: "CU1-7".to_owned() }), "UnlockRequest");
    }
}
