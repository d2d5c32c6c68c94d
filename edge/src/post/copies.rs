//! Posts from translated and cached copies of a site.

use super::Post;
use crate::sites::Sites;
use tidemark_model::data::web::enrich::copies::{original_address, original_host, serves_copies};

impl Post<'_> {
    /// Replaces the addresses of copies by those of their originals. Returns the first page of the post, if the post comes from a copy.
    pub(crate) fn restore_copies(&mut self, sites: &Sites) -> Option<String> {
        let is_named_after_copy = serves_copies(&self.site);
        if is_named_after_copy && sites.known(&self.site).is_some() {
            // The settings ask for a site of its own.
            return None;
        }
        let mut first = None;
        let steps = self.trail.iter_mut().flat_map(|trail| &mut trail.steps);
        for event in self.events.iter_mut().flatten().chain(steps) {
            let Some(original) = original_address(&event.url) else { continue };
            first = first.or_else(|| Some(original.clone()));
            event.url = original.into();
            if let Some(referrer) = original_address(&event.referrer) {
                event.referrer = referrer.into();
            }
            if let Some(click) = &mut event.click
                && let Some(target) = original_address(&click.url)
            {
                click.url = target;
            }
        }
        if is_named_after_copy {
            let host = first.as_deref().and_then(|page| page.split('/').nth(2)).map(str::to_owned);
            self.site = host.or_else(|| original_host(&self.site))?.into();
        }
        first
    }
}
