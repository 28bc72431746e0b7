//! DNS messages (RFC 1035, EDNS of RFC 6891): parses a query and builds its response.
//!
//! `hickory-proto` is the codec. Only the header, the question and the EDNS size are decoded, so that
//! messages with records or options that the codec rejects can still be forwarded unchanged.

use std::net::Ipv4Addr;

use hickory_proto::ProtoError;
pub use hickory_proto::op::ResponseCode;
use hickory_proto::op::{
    Edns, Header, HeaderCounts, Message, MessageType, Metadata, OpCode, Query as Question,
};
use hickory_proto::rr::rdata::{A, PTR};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder};

/// Size of a header, in bytes.
const HEADER_LEN: usize = 12;
/// The largest UDP response to a client without EDNS, in bytes.
pub const PLAIN_UDP: usize = 512;
/// The largest UDP response to any client, in bytes: avoids fragmentation on common links.
const MAX_UDP: u16 = 1232;
/// The largest TCP message, in bytes.
pub const MAX_TCP: usize = 65_535;
/// A compression pointer to the name of the question, which follows the header.
const QUESTION_POINTER: u16 = 0xc00c;

/// A query with exactly one question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    id: u16,
    recursion_desired: bool,
    /// In lower case, without the trailing dot. `None` if it cannot be a cluster name.
    name: Option<String>,
    /// Keeps the client's letter case, which the response must echo.
    question: Question,
    /// The UDP payload size that the client advertises with EDNS.
    udp_size: Option<u16>,
}

/// How to reject an invalid query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryError {
    /// The header is incomplete, or the message is a response: do not reply.
    Silent,
    /// Reply with this code.
    Code { id: u16, code: ResponseCode },
}

impl Query {
    /// Parses a query.
    ///
    /// # Errors
    /// The message is not a standard query with one question.
    pub fn read(bytes: &[u8]) -> Result<Query, QueryError> {
        let Header { metadata, counts } =
            Header::from_bytes(bytes).map_err(|_| QueryError::Silent)?;
        let id = metadata.id;
        if metadata.message_type == MessageType::Response {
            return Err(QueryError::Silent);
        }
        if metadata.op_code != OpCode::Query {
            return Err(QueryError::Code { id, code: ResponseCode::NotImp });
        }
        let malformed = QueryError::Code { id, code: ResponseCode::FormErr };
        if counts.queries != 1 || counts.answers != 0 || counts.authorities != 0 {
            return Err(malformed);
        }
        let (question, rest) = read_question(bytes).ok_or(malformed)?;
        Ok(Query {
            id,
            recursion_desired: metadata.recursion_desired,
            name: lookup_name(&question.name),
            question,
            udp_size: if counts.additionals == 0 { None } else { read_edns_size(rest) },
        })
    }

    /// The name to look up, if the question is of class IN and could be about a cluster name.
    #[must_use]
    pub fn internet_name(&self) -> Option<&str> {
        self.name.as_deref().filter(|_| self.question.query_class == DNSClass::IN)
    }

    /// The largest UDP response to this query, in bytes.
    #[must_use]
    pub fn udp_limit(&self) -> usize {
        usize::from(self.udp_size.unwrap_or(0)).clamp(PLAIN_UDP, MAX_UDP.into())
    }

    /// A response without records.
    #[must_use]
    pub fn answer_code(&self, code: ResponseCode) -> Vec<u8> {
        self.respond(code, [], MAX_TCP)
    }

    /// A response with the addresses of a cluster name; empty if another record type was requested.
    /// Records beyond `limit` bytes are omitted, and the response is marked as truncated.
    #[must_use]
    pub fn answer_addresses(&self, addresses: &[Ipv4Addr], limit: usize) -> Vec<u8> {
        let records = addresses.iter().map(|address| RData::A(A(*address)));
        self.respond(ResponseCode::NoError, records, limit)
    }

    /// The response to a reverse lookup.
    #[must_use]
    pub fn answer_pointer(&self, name: &str, limit: usize) -> Vec<u8> {
        let labels = name.split('.').filter(|label| !label.is_empty()).map(str::as_bytes);
        match Name::from_labels(labels) {
            Ok(name) => self.respond(ResponseCode::NoError, [RData::PTR(PTR(name))], limit),
            Err(_) => self.answer_code(ResponseCode::ServFail),
        }
    }

    /// A response with those `records` that have the requested type.
    fn respond(
        &self,
        code: ResponseCode,
        records: impl IntoIterator<Item = RData>,
        limit: usize,
    ) -> Vec<u8> {
        let requested = self.question.query_type;
        let matches = |data: &RData| requested.is_any() || requested == data.record_type();
        self.encode(code, records.into_iter().filter(matches), limit)
            .unwrap_or_else(|_| refuse(self.id, ResponseCode::ServFail))
    }

    /// Encodes section by section: `Message` can drop the OPT record when it truncates, and stops
    /// compressing after 120 names, so fewer tasks of a large service would fit.
    fn encode(
        &self,
        code: ResponseCode,
        records: impl Iterator<Item = RData>,
        limit: usize,
    ) -> Result<Vec<u8>, ProtoError> {
        let mut metadata = response_metadata(self.id, code);
        metadata.authoritative = true;
        metadata.recursion_desired = self.recursion_desired;
        let mut counts = HeaderCounts { queries: 1, ..HeaderCounts::default() };
        let mut opt = Vec::new();
        if self.udp_size.is_some() {
            opt = Record::from(&*Edns::new().set_max_payload(MAX_UDP)).to_bytes()?;
            counts.additionals = 1;
        }
        let mut body = self.question.to_bytes()?;
        for data in records {
            let record = encode_answer(&data)?;
            if HEADER_LEN + body.len() + record.len() + opt.len() > limit.min(MAX_TCP) {
                metadata.truncation = true;
                break;
            }
            body.extend(record);
            counts.answers += 1;
        }
        Ok([Header { metadata, counts }.to_bytes()?, body, opt].concat())
    }
}

/// The response to an invalid query: a header only.
#[must_use]
pub fn refuse(id: u16, code: ResponseCode) -> Vec<u8> {
    let header = Header { metadata: response_metadata(id, code), counts: HeaderCounts::default() };
    header.to_bytes().unwrap_or_default()
}

/// Whether `bytes` is a response to `query`: same id and same question, ignoring case.
#[must_use]
pub fn answers(bytes: &[u8], query: &[u8]) -> bool {
    let (Ok(header), Ok(query)) = (Header::from_bytes(bytes), Query::read(query)) else {
        return false;
    };
    header.id == query.id
        && header.message_type == MessageType::Response
        && header.counts.queries == 1
        && read_question(bytes).is_some_and(|(question, _)| question == query.question)
}

/// Whether a response reports that its server could not or would not answer.
#[must_use]
pub fn is_failure(bytes: &[u8]) -> bool {
    let codes = [ResponseCode::ServFail, ResponseCode::NotImp, ResponseCode::Refused];
    Header::from_bytes(bytes).is_ok_and(|header| codes.contains(&header.response_code))
}

/// Reduces a response to its header and question, and marks it as truncated.
#[must_use]
pub fn truncate(bytes: &[u8]) -> Vec<u8> {
    let Ok(header) = Header::from_bytes(bytes) else { return Vec::new() };
    let mut message = Message::response(header.id, header.op_code);
    message.metadata = header.metadata;
    message.queries.extend(read_question(bytes).map(|(question, _)| question));
    message.truncate().to_bytes().unwrap_or_default()
}

fn response_metadata(id: u16, code: ResponseCode) -> Metadata {
    let mut metadata = Metadata::new(id, MessageType::Response, OpCode::Query);
    metadata.recursion_available = true;
    metadata.response_code = code;
    metadata
}

/// A record for the name of the question. Its TTL is 0, because tasks can change at any moment.
fn encode_answer(data: &RData) -> Result<Vec<u8>, ProtoError> {
    let payload = data.to_bytes()?;
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.emit_u16(QUESTION_POINTER)?;
    data.record_type().emit(&mut encoder)?;
    DNSClass::IN.emit(&mut encoder)?;
    encoder.emit_u32(0)?;
    encoder.emit_u16(u16::try_from(payload.len()).map_err(|_| "record too long")?)?;
    encoder.emit_vec(&payload)?;
    Ok(bytes)
}

/// The first question of a message, and a decoder for the rest. The decoder does not see the header,
/// so it rejects a compression pointer in the question, which has no earlier name to point to.
fn read_question(message: &[u8]) -> Option<(Question, BinDecoder<'_>)> {
    let mut decoder = BinDecoder::new(message.get(HEADER_LEN..)?);
    Some((Question::read(&mut decoder).ok()?, decoder))
}

/// The payload size in an OPT record directly after the question, where every client puts it.
fn read_edns_size(mut decoder: BinDecoder<'_>) -> Option<u16> {
    let is_opt = Name::read(&mut decoder).ok()?.is_root()
        && RecordType::read(&mut decoder).ok()? == RecordType::OPT;
    u16::read(&mut decoder).ok().filter(|_| is_opt)
}

/// The name in lower case. `None` for the root, and for labels with bytes that no cluster name has.
fn lookup_name(name: &Name) -> Option<String> {
    let is_plain = name.iter().flatten().all(|byte| byte.is_ascii_graphic() && *byte != b'.');
    let labels: Vec<_> = name.iter().map(String::from_utf8_lossy).collect();
    (is_plain && !labels.is_empty()).then(|| labels.join(".").to_ascii_lowercase())
}

#[cfg(test)]
mod tests;
