//! Users, ACLs and quotas.
