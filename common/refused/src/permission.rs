//! Permission to read refused events.

use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Forbidden};

/// Limits a selection to the sites that the caller may read.
///
/// # Errors
/// If the selection names another site.
pub fn limit_sites(request: &mut v1::ListRefusedRequest, caller: &Caller) -> Result<(), Forbidden> {
    for site in &mut request.sites {
        if let Ok(name) = canonical::site(site) {
            *site = name.into_owned();
        }
    }
    if request.sites.is_empty() && caller.may_for_all_sites(Scope::Events).is_err() {
        request.sites = caller.only_sites().into_iter().flatten().cloned().collect();
    }
    if request.sites.is_empty() {
        return caller.may_for_all_sites(Scope::Events);
    }
    request.sites.iter().try_for_each(|site| caller.may(Scope::Events, site))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tidemark_server::access::caller::{Grant, Sites};
    use tidemark_server::access::token::TokenId;
    use tokio_util::sync::CancellationToken;

    #[test]
    fn a_token_reads_its_own_sites_only() {
        let token = |scope, sites| {
            let id = TokenId::parse("0123456789ab").unwrap();
            let scopes = [scope].into();
            Caller::Token(Arc::new(Grant {
                id,
                holder: String::new(),
                scopes,
                sites,
                event_sites: None,
                roles: [].into(),
                ended: CancellationToken::new(),
            }))
        };
        let selected = |caller: &Caller, sites: &[&str]| {
            let sites = sites.iter().map(|&site| site.to_owned()).collect();
            let mut request = v1::ListRefusedRequest { sites, ..v1::ListRefusedRequest::default() };
            limit_sites(&mut request, caller).map(|()| request.sites)
        };
        let own = Sites::Named(["a.example".to_owned()].into());
        let caller = token(Scope::Events, own.clone());
        assert_eq!(selected(&caller, &[]), Ok(vec!["a.example".to_owned()]));
        assert_eq!(selected(&caller, &["WWW.A.example"]), Ok(vec!["a.example".to_owned()]));
        assert_eq!(selected(&caller, &["b.example"]), Err(Forbidden::Site));
        assert_eq!(selected(&Caller::Member, &[]), Ok(Vec::new()));
        assert_eq!(selected(&token(Scope::Events, Sites::All), &[]), Ok(Vec::new()));
        for caller in [token(Scope::Ingest, own), token(Scope::Query, Sites::All), Caller::Unauthenticated] {
            assert!(selected(&caller, &[]).is_err() && selected(&caller, &["a.example"]).is_err());
        }
    }
}
