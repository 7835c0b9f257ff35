//! The calls of this noun.

use crate::endpoints::{Endpoint, endpoints};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {};
