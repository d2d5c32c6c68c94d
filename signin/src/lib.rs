//! Sessions of people: by token, OpenID Connect, or the header of a proxy.
