//! Lines of access logs in both formats. The first byte selects the format, and decides if query strings are kept.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use tidemark_fuzz as _;
use tidemark_logs::log::{LogFormat, ParseOptions, line_time_ms, parse_line};

fuzz_target!(|input: &[u8]| {
    let Some((how, line)) = input.split_first() else { return };
    let format = if how & 1 == 0 { LogFormat::Combined } else { LogFormat::Bitly };
    let options = ParseOptions { keep_query: how & 2 != 0, ..ParseOptions::new(format, "example.com") };
    let parsed = parse_line(line, &options);
    let time = line_time_ms(line, format);
    match parsed {
        Ok(Some(event)) => {
            assert_eq!(time, Some(event.time_ms));
            assert_ne!(event.visitor_hash, 0);
            let sent = event.to_event(&Bytes::from_static(b"example.com"));
            assert_eq!(sent.dimensions.len(), event.dimensions.len());
            assert_eq!(parse_line(line, &options), Ok(Some(event)));
        }
        // A line without an event must not have a time, because the end of a log is the time of its last event.
        Ok(None) | Err(_) => assert_eq!(time, None),
    }
});
