//! Detects the cloud that this machine belongs to.
//!
//! Detection reads the description of the hardware, and sends no requests.

use std::path::Path;

/// Root of sysfs, where Linux describes the hardware.
pub(super) const SYSTEM: &str = "/sys";

/// Cloud whose machines can request credentials from a local address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cloud {
    Amazon,
    Google,
    Azure,
}

impl Cloud {
    /// Files of the system, and a text in each that only machines of this cloud have.
    const fn signs(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Amazon => &[
                ("class/dmi/id/sys_vendor", "amazon"),
                ("class/dmi/id/bios_version", "amazon"),
                ("hypervisor/uuid", "ec2"),
            ],
            Self::Google => &[("class/dmi/id/sys_vendor", "google")],
            Self::Azure => &[("class/dmi/id/chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77")],
        }
    }

    /// Returns whether the machine belongs to this cloud; `None` if it cannot be detected, as in some containers.
    pub(super) fn has_machine(self, system: &Path) -> Option<bool> {
        let has_sign = |&(file, sign): &(&str, &str)| {
            let text = std::fs::read_to_string(system.join(file)).ok()?;
            Some(text.to_ascii_lowercase().contains(sign))
        };
        self.signs().iter().filter_map(has_sign).reduce(|one, other| one || other)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Creates a system folder with this hardware vendor.
    pub(in crate::store::cloud) fn system(vendor: Option<&str>) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        if let Some(vendor) = vendor {
            let about = folder.path().join("class/dmi/id");
            std::fs::create_dir_all(&about).unwrap();
            std::fs::write(about.join("sys_vendor"), format!("{vendor}\n")).unwrap();
        }
        folder
    }

    #[test]
    fn a_machine_belongs_to_the_cloud_that_its_system_names() {
        let machine = |cloud: Cloud, vendor| cloud.has_machine(system(vendor).path());
        assert_eq!(machine(Cloud::Amazon, Some("Amazon EC2")), Some(true));
        assert_eq!(machine(Cloud::Google, Some("Amazon EC2")), Some(false));
        assert_eq!(machine(Cloud::Google, Some("Google")), Some(true));
        assert_eq!(machine(Cloud::Amazon, None), None);
    }
}
