//! `secure_server_option`: which links use the encryption of Netflix's engine.

use super::Config;
use crate::seeds::Seed;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SecureLinks {
    #[default]
    None,
    /// Links to other datacenters.
    Datacenter,
    /// Links to other racks and to other datacenters.
    Rack,
    All,
}

impl Config {
    /// Whether `secure_server_option` asks to encrypt the link from this node to `peer`.
    pub fn encrypts_link_to(&self, peer: &Seed) -> bool {
        let is_remote = peer.datacenter != self.datacenter;
        match self.secure_links {
            SecureLinks::None => false,
            SecureLinks::Datacenter => is_remote,
            SecureLinks::Rack => is_remote || peer.rack != self.rack,
            SecureLinks::All => true,
        }
    }

    /// With `datacenter`, `pem_key_file` may be missing until a node of another datacenter is known.
    pub fn needs_key_at_start(&self) -> bool {
        match self.secure_links {
            SecureLinks::None => false,
            SecureLinks::Datacenter => self.seeds.iter().any(|it| self.encrypts_link_to(it)),
            SecureLinks::Rack | SecureLinks::All => true,
        }
    }
}
