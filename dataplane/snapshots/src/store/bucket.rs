//! Object stores in a bucket of S3 or a compatible server.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, S3ConditionalPut};
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};

/// Time for which the S3 client retries a request by itself. Long enough for short disturbances, and shorter than the timeout in `objects`.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Location and credentials of a bucket.
///
/// Unfinished uploads of killed processes use space but are in no listing. Configure a lifecycle rule of the bucket that removes them after
/// a day (`AbortIncompleteMultipartUpload`).
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Bucket {
    /// Name of the bucket.
    pub bucket: String,
    /// Prefix of the names of all objects; may be empty.
    pub prefix: String,
    /// Region, such as `eu-central-1`. Servers without regions accept any value.
    pub region: String,
    /// Address of the server, such as `https://s3.example.com`. `None` for Amazon.
    pub endpoint: Option<String>,
    /// Access key id.
    pub access_key: String,
    /// Secret access key.
    pub secret_key: String,
    /// Whether to allow an endpoint without TLS.
    pub allow_http: bool,
}

/// Omits the keys, which must not appear in logs.
impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bucket")
            .field("bucket", &self.bucket)
            .field("prefix", &self.prefix)
            .field("region", &self.region)
            .field("endpoint", &self.endpoint)
            .finish_non_exhaustive()
    }
}

impl Bucket {
    pub(crate) fn open(&self) -> Result<Arc<dyn ObjectStore>, object_store::Error> {
        // The client needs the cryptography provider of the process, and panics without one. An error means that one is installed already.
        #[expect(deprecated, reason = "as in tenure-identity")]
        drop(rustls::crypto::ring::default_provider().install_default());
        let repeated = RetryConfig {
            backoff: BackoffConfig::default(),
            max_retries: 3,
            retry_timeout: RETRY_TIMEOUT,
        };
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&self.bucket)
            .with_region(&self.region)
            .with_access_key_id(&self.access_key)
            .with_secret_access_key(&self.secret_key)
            .with_allow_http(self.allow_http)
            .with_conditional_put(S3ConditionalPut::ETagMatch)
            .with_retry(repeated)
            // Not all compatible servers support bulk deletes.
            .with_config(AmazonS3ConfigKey::DisableBulkDelete, "true")
            .with_client_options(self.client());
        if let Some(endpoint) = &self.endpoint {
            builder = builder.with_endpoint(endpoint);
        }
        let bucket = builder.build()?;
        Ok(if self.prefix.is_empty() {
            Arc::new(bucket)
        } else {
            Arc::new(PrefixStore::new(bucket, self.prefix.as_str()))
        })
    }

    /// Returns the options of the HTTP client. Only connecting has a timeout here: `Objects` limits the duration of each request, depending
    /// on its size.
    fn client(&self) -> ClientOptions {
        let options = ClientOptions::new().with_allow_http(self.allow_http);
        options.with_timeout_disabled()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::ClientConfigKey::{ConnectTimeout, ReadTimeout, Timeout};

    #[test]
    fn the_client_has_no_timeout_for_requests_in_flight() {
        let bucket = Bucket {
            bucket: String::new(),
            prefix: String::new(),
            region: String::new(),
            endpoint: None,
            access_key: String::new(),
            secret_key: String::new(),
            allow_http: false,
        };
        let is_set = |key| bucket.client().get_config_value(&key).is_some();
        assert_eq!([Timeout, ReadTimeout, ConnectTimeout].map(is_set), [false, false, true]);
    }
}
