//! Problems that the doctor finds.

/// Severity of a finding. The most severe one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Something fails now, or events may be lost.
    Critical,
    /// Everything works, but not as it should, or not for long.
    Warning,
}

impl Severity {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    /// Name of the check, which programs can rely on.
    pub(super) check: &'static str,
    /// Affected member, or `cluster`.
    pub(super) subject: String,
    /// The problem, as a sentence.
    pub(super) what: String,
    /// The remedy, as a sentence.
    pub(super) remedy: String,
}

impl Finding {
    pub(super) fn critical(
        check: &'static str,
        subject: impl Into<String>,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        let subject = subject.into();
        let what = what.into();
        let remedy = remedy.into();
        Self { severity: Severity::Critical, check, subject, what, remedy }
    }

    pub(super) fn warning(
        check: &'static str,
        subject: impl Into<String>,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { severity: Severity::Warning, ..Self::critical(check, subject, what, remedy) }
    }
}
