//! Names of dimensions and values that stand for personal data. Their queries need more rights, and they expire with the raw events.

/// Whole names, in lower case and without separators. Each line has the spellings of one.
const PERSONAL: [&str; 7] = [
    "email emailaddress emailaddr mail mailaddress",
    "name fullname firstname middlename lastname givenname familyname surname",
    "phone phonenumber phoneno telephone telephonenumber tel mobilephone mobilenumber cellphone",
    "address addressline street streetaddress postaladdress mailingaddress homeaddress deliveryaddress",
    "ip ipv ipaddress ipaddr clientip remoteip remoteaddr remoteaddress",
    "userid uid distinctid",
    "customerid customernumber",
];

/// Words that may stand before a personal name: `user_email`, but not `product_name`.
const OWNERS: [&str; 11] = [
    "",
    "user",
    "customer",
    "visitor",
    "reader",
    "subscriber",
    "member",
    "contact",
    "billing",
    "shipping",
    "traits",
];

/// Returns true for a personal name in any spelling: `E-Mail`, `$email`, `userId`, `address2`.
pub fn is_personal(name: &str) -> bool {
    let letters: String = name.to_lowercase().chars().filter(|letter| letter.is_alphanumeric()).collect();
    let letters = letters.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let mut without_owner = OWNERS.into_iter().filter_map(|owner| letters.strip_prefix(owner));
    without_owner
        .any(|rest| PERSONAL.iter().flat_map(|line| line.split(' ')).any(|personal| personal == rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_are_personal() {
        let personal = "email E-Mail $email emailAddress user.email name first_name username phone phone_number address \
                        address_line_2 billing_address shipping_phone subscriber_email ip IPv6 client_ip user_id userId USER-ID customer_id customerID";
        for name in personal.split(' ') {
            assert!(is_personal(name), "{name}");
        }
        let others = "plan product_name product.name event_name hostname email_campaign phone_model mobile zip id user_type 商品name 7";
        for name in others.split(' ') {
            assert!(!is_personal(name), "{name}");
        }
    }
}
