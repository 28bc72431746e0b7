//! The two messages of `grpc.health.v1.Health/Check`. Each has one field, so no library is needed.

/// The method's path.
pub const PATH: &str = "/grpc.health.v1.Health/Check";

/// The tags of field 1 as a string and as an integer.
const SERVICE_TAG: u8 = 0x0a;
const STATUS_TAG: u64 = 0x08;

/// A framed, uncompressed `HealthCheckRequest`.
#[must_use]
pub fn request(service: &str) -> Vec<u8> {
    let mut message = vec![SERVICE_TAG];
    let mut length = service.len();
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend(service.as_bytes());
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat()
}

/// Judges a response by its `grpc-status` and its body.
///
/// # Errors
/// What it says instead of `SERVING`.
pub fn judge(code: Option<u32>, body: &[u8]) -> Result<(), String> {
    Err(match (code, serving_status(body)) {
        (Some(0), Some(1)) => return Ok(()),
        (Some(0), Some(2)) => String::from("status NOT_SERVING"),
        (Some(0), Some(3)) | (Some(5), _) => String::from("the server does not know the service"),
        (Some(0), Some(_)) => String::from("status UNKNOWN"),
        (Some(0), None) | (None, _) => String::from("not a gRPC health response"),
        (Some(12), _) => String::from("the server does not implement grpc.health.v1"),
        (Some(code), _) => format!("gRPC error {code}"),
    })
}

fn serving_status(body: &[u8]) -> Option<u64> {
    let (length, rest) = body.strip_prefix(&[0])?.split_first_chunk()?;
    let mut rest = rest.get(..u32::from_be_bytes(*length) as usize)?;
    let mut status = 0;
    while !rest.is_empty() {
        let tag = varint(&mut rest)?;
        if tag == STATUS_TAG {
            status = varint(&mut rest)?;
            continue;
        }
        // A field of a later version, skipped by its wire type.
        let length = match tag & 7 {
            0 => varint(&mut rest).map(|_| 0)?,
            1 => 8,
            2 => usize::try_from(varint(&mut rest)?).ok()?,
            5 => 4,
            _ => return None,
        };
        rest = rest.get(length..)?;
    }
    Some(status)
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)?;
    let (number, rest) = bytes.split_at(last + 1);
    *bytes = rest;
    Some(number.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
