//! Pages of a purchase or an account, by their names.
//!
//! A theme may wrap any page in an `article`, and a plug-in may date it. As a story, a checkout would take the credit for every sale.

use super::headline::path;
use super::is_among;

/// Names of such pages, and of the terms that a buyer reads on the way, in English, German, French, Spanish, Italian, Portuguese and Dutch.
const STEPS: &str = "\
    abo abonnement account address adresse afrekenen anmelden bag basket bedankt bestellen bestelling bestellung betalen bezahlen billing \
    booking buy caisse carrello carrinho carrito cart cassa checkout checkouts commande compra confirm confirmation confirmed dank danke \
    delivery donate donation gracias grazie invoice join kasse konto login membership merci obrigado order orders ordine pagamento pago \
    paiement panier pay payment pedido plans pricing purchase receipt register shipping signin signup spenden subscribe subscribing \
    subscription success thank thanks thankyou warenkorb winkelwagen zahlung \
    abmelden activate optout password preferences reset unsubscribe unsubscribed verify \
    agb conditions contact datenschutz impressum kontakt privacy returns terms";
/// Words that can stand beside these names.
const FILLERS: &str = "\
    and aspx complete completed deine details finalizar for für htm html ihre is mein method my now of page php placed policy por pour received review \
    secure service shopping step su successful summary tu vielen us use votre you your";
/// Subdomains and folders that never hold stories.
const SURE_PARTS: [&str; 5] = ["//checkout.", "/account/", "/cart/", "/checkout/", "/subscribe/"];

/// Returns true if a subdomain or a folder of an address has such a name.
pub fn is_in_address(url: &str) -> bool {
    let address = url.split(['?', '#']).next().unwrap_or(url);
    let host = address.split_once("//").and_then(|(_, rest)| rest.split('/').next()).unwrap_or_default();
    let subdomain = host.split_once('.').filter(|(_, domain)| domain.contains('.'));
    let last = path(url).rsplit('/').next().unwrap_or_default();
    // A section can be called `shipping`. Its stories have headlines in their addresses, while orders have ids.
    if last.split('-').filter(|word| word.chars().all(char::is_alphabetic)).count() >= 3 {
        return is_name(last) || SURE_PARTS.into_iter().any(|part| address.contains(part));
    }
    path(url).split('/').any(is_name) || subdomain.is_some_and(|(label, _)| is_name(label))
}

/// Returns true for `Thank you for your order` and `step-2-payment`, but not for `Nurses want more pay`.
pub fn is_name(text: &str) -> bool {
    let text = text.to_lowercase();
    let words = text.split(|letter: char| !letter.is_alphabetic());
    let mut words = words.filter(|word| !word.is_empty() && !is_among(FILLERS, word)).peekable();
    words.peek().is_some() && words.all(|word| is_among(STEPS, word))
}
