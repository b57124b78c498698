//! Encodings of fields whose types have one of their own, which a channel can't use as it is.

/// JSON, for types that omit fields.
pub(crate) mod json {
    use serde::de::{DeserializeOwned, Error as _};
    use serde::ser::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<W: Serializer>(value: &impl Serialize, serializer: W) -> Result<W::Ok, W::Error> {
        serializer.serialize_bytes(&serde_json::to_vec(value).map_err(W::Error::custom)?)
    }

    pub(crate) fn deserialize<'de, R: Deserializer<'de>, T: DeserializeOwned>(deserializer: R) -> Result<T, R::Error> {
        serde_json::from_slice(<&[u8]>::deserialize(deserializer)?).map_err(R::Error::custom)
    }
}

/// Protobuf, for messages of `api/wire`.
pub(crate) mod protobuf {
    use prost::Message;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<W: Serializer>(message: &impl Message, serializer: W) -> Result<W::Ok, W::Error> {
        serializer.serialize_bytes(&message.encode_to_vec())
    }

    pub(crate) fn deserialize<'de, R: Deserializer<'de>, M: Message + Default>(deserializer: R) -> Result<M, R::Error> {
        M::decode(<&[u8]>::deserialize(deserializer)?).map_err(R::Error::custom)
    }
}
