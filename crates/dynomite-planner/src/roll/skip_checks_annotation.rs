//! The annotation that exempts one generation of the spec from the checks of a change.

use dynomite_api::annotations::ANNOTATION_SKIP_CHECKS;

use crate::spec_validation::Cluster;

impl Cluster {
    /// Whether a person has exempted the current spec from the checks of a change.
    pub(crate) fn skips_checks(&self) -> bool {
        self.unchecked_generation == Some(self.generation)
    }

    /// The command that exempts the current spec from the checks of a change.
    pub(crate) fn skip_checks_command(&self) -> String {
        self.annotate_command(ANNOTATION_SKIP_CHECKS, &self.generation.to_string())
    }
}
