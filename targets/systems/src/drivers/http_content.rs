//! Reads the headers and the body of an HTTP response as RFC 9110 and RFC 6265 say.

use super::budget::Budget;
use cookie::Cookie;
use cookie::time::OffsetDateTime;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use hyper::header::{CONTENT_ENCODING, DATE, HeaderMap, RETRY_AFTER, SET_COOKIE};
use ruzstd::decoding::StreamingDecoder;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::SystemTime;

/// Returns a body without its content codings.
///
/// # Errors
/// With `InvalidData` if it cannot be decoded, or exceeds the budget.
pub fn decoded(mut body: Vec<u8>, headers: &HeaderMap, budget: &mut Budget) -> io::Result<Vec<u8>> {
    let lists = headers.get_all(CONTENT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    let codings: Vec<String> =
        lists.flat_map(|list| list.split(',')).map(|name| name.trim().to_lowercase()).collect();
    for coding in codings.iter().rev() {
        if !body.is_empty() {
            body = without_coding(&body, coding, budget).map_err(|why| {
                io::Error::new(io::ErrorKind::InvalidData, format!("cannot decode its {coding}: {why}"))
            })?;
        }
    }
    Ok(body)
}

fn without_coding(body: &[u8], coding: &str, budget: &mut Budget) -> io::Result<Vec<u8>> {
    const PART: u64 = 64 << 10;
    let mut decoder: Box<dyn Read> = match coding {
        "gzip" | "x-gzip" => Box::new(MultiGzDecoder::new(body)),
        "deflate" => Box::new(ZlibDecoder::new(body)),
        "zstd" => Box::new(StreamingDecoder::new(body).map_err(io::Error::other)?),
        "identity" | "" => Box::new(body),
        _ => return Err(io::Error::other("send the header `Accept-Encoding: gzip`")),
    };
    let mut plain = Vec::new();
    while let length @ 1.. = decoder.by_ref().take(PART).read_to_end(&mut plain)? {
        budget.take(length)?;
    }
    Ok(plain)
}

/// Returns the value of [`Response::headers`](super::http_connection::Response::headers).
pub fn headers_by_name(received: &HeaderMap) -> BTreeMap<String, String> {
    let mut headers = BTreeMap::new();
    for (name, value) in received {
        headers.insert(name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned());
    }

    let date_in = |name: &str| httpdate::parse_http_date(headers.get(name)?).ok();
    let now = date_in(DATE.as_str()).unwrap_or_else(SystemTime::now);
    if let Some(date) = date_in(RETRY_AFTER.as_str()) {
        let seconds = date.duration_since(now).unwrap_or_default().as_secs();
        headers.insert(RETRY_AFTER.to_string(), seconds.to_string());
    }

    let mut values = Vec::new();
    let mut paths = Vec::new();
    for cookie in
        received.get_all(SET_COOKIE).iter().filter_map(|value| Cookie::parse(value.to_str().ok()?).ok())
    {
        let value = if has_expired(&cookie, now) { "" } else { cookie.value() };
        values.push(format!("{}={value}", cookie.name()));
        if let Some(path) = cookie.path().filter(|path| path.starts_with('/') && *path != "/") {
            paths.push(format!("{}={path}", cookie.name()));
        }
    }
    for (name, pairs) in [("cookie", values), ("cookie-paths", paths)] {
        if !pairs.is_empty() {
            headers.insert(name.to_owned(), pairs.join("; "));
        }
    }
    headers
}

fn has_expired(cookie: &Cookie<'_>, now: SystemTime) -> bool {
    match cookie.max_age() {
        Some(age) => !age.is_positive(),
        None => cookie.expires_datetime().is_some_and(|end| end <= OffsetDateTime::from(now)),
    }
}

/// Returns whether a body is no text, such as an archive or a picture.
pub fn is_binary(body: &[u8], headers: &BTreeMap<String, String>) -> bool {
    let kind = headers.get("content-type").map_or("", String::as_str);
    let is_declared_text = ["text/", "json", "xml"].iter().any(|word| kind.contains(word));
    let is_text = str::from_utf8(body).is_ok() || is_declared_text && !kind.contains("openxml");
    !is_text || body.contains(&0) || kind == "application/pdf"
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::read::{GzEncoder, ZlibEncoder};

    fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
        lines.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    fn bytes(mut source: impl Read) -> Vec<u8> {
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn codings_are_removed_in_reverse_order_and_within_the_budget() {
        let decode = |body: Vec<u8>, coding| {
            decoded(body, &headers(&[("content-encoding", coding)]), &mut Budget::default())
        };
        let twice =
            bytes(GzEncoder::new(ZlibEncoder::new(&b"41"[..], Compression::fast()), Compression::fast()));
        assert_eq!(decode(twice.clone(), "deflate, GZIP").unwrap(), b"41");
        assert!(decode(twice[..twice.len() - 1].to_vec(), "deflate, gzip").is_err());
        assert!(decode(twice, "br").unwrap_err().to_string().contains("Accept-Encoding"));

        let bomb = bytes(GzEncoder::new(io::repeat(0).take(1 << 20), Compression::fast())).repeat(65);
        assert!(decode(bomb, "gzip").unwrap_err().to_string().contains("more than 64 MiB"));
    }

    #[test]
    fn dates_count_from_that_of_the_server() {
        let read = headers_by_name(&headers(&[
            ("date", "Wed, 21 Oct 2015 07:28:00 GMT"),
            ("retry-after", "Wed, 21 Oct 2015 07:28:09 GMT"),
            ("set-cookie", "a=deleted; Max-Age=0"),
            ("set-cookie", "b=old; expires=Thu, 01-Jan-1970 00:00:01 GMT"),
            ("set-cookie", "c=1; Expires=Thu, 22 Oct 2015 07:28:00 GMT; Path=/auth"),
            ("set-cookie", "d=2; Max-Age=9; Expires=Thu, 01 Jan 1970 00:00:01 GMT; Path=/"),
        ]));
        assert_eq!(
            [&read["retry-after"], &read["cookie"], &read["cookie-paths"]],
            ["9", "a=; b=; c=1; d=2", "c=/auth"]
        );
    }
}
