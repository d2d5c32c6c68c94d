//! Masks the mail addresses and secrets that links from mails carry, so that no list of pages shows them.
//!
//! Invariant: a masked text is its own result, and is no longer than the original.

use std::borrow::Cow;
use std::ops::Range;

const MAIL: &str = "(mail)";
const SECRET: &str = "(secret)";

/// Shortest run of letters and digits that is taken for a token. The ids of videos have 11.
const TOKEN_BYTES: usize = 12;
/// The same for digits alone, which may be a time or a phone number, and for letters alone in both cases.
const NUMBER_BYTES: usize = 10;
const WORD_BYTES: usize = 20;

/// Endings of files, which follow an `@` in names like `logo@2x.png`.
const FILE_ENDINGS: [&str; 17] = [
    "avif", "css", "gif", "htm", "html", "jpeg", "jpg", "js", "json", "min", "mjs", "pdf", "php", "png",
    "svg", "webp", "xml",
];
/// Beginnings of the words for what a link from a mail does.
const ACTIONS: [&str; 22] = [
    "abmeld",
    "activat",
    "aktivier",
    "bestaetig",
    "confirm",
    "desabonn",
    "forgot",
    "invit",
    "login",
    "magic",
    "oauth",
    "optin",
    "optout",
    "passw",
    "recover",
    "reset",
    "secret",
    "signin",
    "token",
    "unlock",
    "unsub",
    "verif",
];
/// Most words of a path segment that names an action, like `reset-my-password`. One with more is a headline.
const ACTION_WORDS: usize = 3;

/// Replaces each mail address in a text by `(mail)`.
pub fn without_mail_addresses(text: Cow<'_, str>) -> Cow<'_, str> {
    let mut masked = String::new();
    let mut done = 0;
    for (at, _) in text.match_indices('@') {
        if let Some(address) = address_around(&text, at).filter(|address| address.start >= done) {
            masked.extend([&text[done..address.start], MAIL]);
            done = address.end;
        }
    }
    if done == 0 { text } else { Cow::Owned(masked + &text[done..]) }
}

/// Returns the place of the mail address that has its `@` at this position.
fn address_around(text: &str, at: usize) -> Option<Range<usize>> {
    let is_in_name = |letter: char| letter.is_alphanumeric() || ".-_%".contains(letter);
    let before = text[..at].trim_end_matches(|letter| is_in_name(letter) || "+'".contains(letter));
    let after = &text[at + 1..];
    let mut host = after[..after.len() - after.trim_start_matches(is_in_name).len()].trim_end_matches('.');
    while let Some((name, _)) = host.rsplit_once('.').filter(|(_, ending)| FILE_ENDINGS.contains(ending)) {
        host = name;
    }
    let (name, ending) = host.rsplit_once('.')?;
    let is_domain =
        !name.is_empty() && ending.chars().take_while(|letter| letter.is_alphabetic()).count() >= 2;
    // `@ann@social.example` is the public name of an account.
    (is_domain && before.len() < at && !before.ends_with('@')).then_some(before.len()..at + 1 + host.len())
}

/// Masks the mail addresses and secrets of a path or an address.
///
/// A long id is a secret only if it follows an action, as in `/password/reset/…`. Many sites have such ids for their ordinary pages.
pub fn masked_address(address: Cow<'_, str>) -> Cow<'_, str> {
    let address = without_mail_addresses(address);
    // This is the cheaper test, and few addresses pass it.
    if !has_random_run(&address) {
        return address;
    }
    let (page, query) = address.split_at(address.find('?').unwrap_or(address.len()));
    let mut segments: Vec<&str> = page.split('/').collect();
    // An address begins with its scheme and its host.
    let first = if page.starts_with('/') { 1 } else { 3 };
    let mut follows_action = false;
    let mut has_secret = false;
    for segment in segments.iter_mut().skip(first) {
        if follows_action && has_random_run(segment) && !is_headline(segment) && !is_public_id(segment) {
            (*segment, has_secret) = (SECRET, true);
        } else {
            follows_action = is_action(segment) || (follows_action && !is_headline(segment));
        }
    }
    if has_secret { Cow::Owned(segments.join("/") + query) } else { address }
}

fn words(segment: &str) -> impl Iterator<Item = &str> {
    segment.split(['-', '_'])
}

fn is_action(segment: &str) -> bool {
    let segment = segment.to_ascii_lowercase();
    words(&segment).count() <= ACTION_WORDS
        && words(&segment).any(|word| ACTIONS.iter().any(|action| word.starts_with(action)))
}

/// Returns true for the number of an article, like an ISBN, and for an address on a blockchain.
fn is_public_id(segment: &str) -> bool {
    segment.bytes().all(|byte| byte.is_ascii_digit()) || segment.starts_with("0x")
}

/// The groups of a UUID are no words, even if they have no digit.
fn is_headline(segment: &str) -> bool {
    let is_word = |word: &&str| {
        word.len() >= 3
            && word.bytes().all(|byte| byte.is_ascii_lowercase())
            && !word.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    words(segment).filter(is_word).count() >= 2
}

/// Returns true if a text has a run of letters and digits that no person has chosen.
pub(super) fn has_random_run(text: &str) -> bool {
    let runs = text.as_bytes().split(|byte| !byte.is_ascii_alphanumeric());
    runs.filter(|run| run.len() >= NUMBER_BYTES).any(|run| {
        let digits = run.iter().filter(|byte| byte.is_ascii_digit()).count();
        let capitals = run.iter().filter(|byte| byte.is_ascii_uppercase()).count();
        digits >= NUMBER_BYTES
            || (digits > 0 && run.len() >= TOKEN_BYTES)
            || (capitals > 1 && run.len() >= WORD_BYTES)
    })
}

#[cfg(test)]
mod tests {
    use crate::data::web::canonical::{KeepParams, url};
    use crate::data::web::enrich::{LinkTags, origin};

    fn page(address: &str) -> String {
        url("example.com", address, &KeepParams::all()).unwrap().url.into_owned()
    }

    #[test]
    fn mail_addresses_and_secrets_in_a_url_are_masked() {
        for (address, expected) in [
            ("/unsubscribe/ann.lee@mail.example", "/unsubscribe/(mail)"),
            ("https://example.com/u/ann%2Bnews%40163.com/edit", "/u/(mail)/edit"),
            ("/u/ann%2540mail.example.html", "/u/(mail).html"),
            ("/u/dörte@müller.de,bo@b.example", "/u/(mail),(mail)"),
            ("/list?to=ann%40mail.example&page=2", "/list?to=(mail)&page=2"),
            ("/password/reset/9f8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d", "/password/reset/(secret)"),
            ("/reset/MQ/c3x1ab-0123456789abcdef0123456789abcdef/", "/reset/MQ/(secret)/"),
            (
                "/de/Confirm-Email/123e4567-face-dead-a456-426614174000/done",
                "/de/Confirm-Email/(secret)/done",
            ),
            ("https://id.example.org/invite/kZxQmPvTnRwYbLcDfGhJs", "https://id.example.org/invite/(secret)"),
        ] {
            assert_eq!(page(address), expected);
            assert_eq!(page(expected), expected);
        }
    }

    #[test]
    fn ordinary_pages_keep_their_ids_and_their_at_signs() {
        for address in [
            "/content/123e4567-e89b-12d3-a456-426614174000",
            "/@ann/why-passwords-fail-4f3a2b1c0d9e",
            "/@ann@social.example/109372841234567890",
            "/news/verify/was-the-ferry-late/65-123e4567-e89b-12d3-a456-426614174000",
            "/verify/the-ferry-was-late-4f3a2b1c0d9e",
            "/how-to-reset-your-password/9f8b7c6d5e4f3a2b",
            "/password/reset/done",
            "/books/the-secret-garden/9780141321066",
            "/token/0x6b175474e89094c44da98b954eedeac495271d0f",
            "/img/logo@2x.png",
            "/npm/vue@3.min.js",
            "/npm/react@18.2.0",
            "/maps/@52.52,13.40",
            "https://login.example.org/9f8b7c6d5e4f3a2b",
        ] {
            assert_eq!(page(address), address);
        }
    }

    #[test]
    fn tags_and_referrers_are_masked_too() {
        let tags = LinkTags::in_query(
            b"utm_source=letter&utm_content=Ann.Lee%40mail.example&utm_campaign=for+ann@mail.example",
        );
        assert_eq!((tags.content.as_deref(), tags.campaign.as_deref()), (Some("(mail)"), Some("for (mail)")));
        for (referrer, expected) in [
            ("https://mail.example.org/u/ann%40mail.example/1", "https://mail.example.org/u/(mail)/1"),
            ("https://id.example.org/login/9f8b7c6d5e4f3a2b", "https://id.example.org/login/(secret)"),
        ] {
            let page = origin(referrer.as_bytes(), LinkTags::default(), "example.com").referrer_url;
            assert_eq!(page.as_deref(), Some(expected.as_bytes()));
        }
    }
}
