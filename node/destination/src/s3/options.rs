//! Options for S3.

use std::path::PathBuf;
use std::time::Duration;

use super::super::Secret;
use super::super::kind::{DestinationOption, OptionValue};
use super::super::settings::{CA_FILE, ENDPOINT, STORAGE_CLASS, Settings, TIMEOUT, bucket, prefix};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};

pub(super) const OPTIONS: &[DestinationOption] = &[
    ENDPOINT,
    REGION,
    ACCESS_KEY_ID,
    SECRET_ACCESS_KEY,
    PATH_STYLE,
    STORAGE_CLASS,
    SSE,
    SSE_KMS_KEY_ID,
    SSE_CUSTOMER_KEY,
    CA_FILE,
    TIMEOUT,
];
const REGION: DestinationOption = DestinationOption {
    key: "region",
    value: OptionValue::Text,
    meaning: "Region of the bucket",
    default: "the AWS SDK's chain",
};
const ACCESS_KEY_ID: DestinationOption = DestinationOption {
    key: "access-key-id",
    value: OptionValue::Secret,
    meaning: "Id of an access key",
    default: "the AWS SDK's chain",
};
const SECRET_ACCESS_KEY: DestinationOption = DestinationOption {
    key: "secret-access-key",
    value: OptionValue::Secret,
    meaning: "The secret of that access key",
    default: "the AWS SDK's chain",
};
const PATH_STYLE: DestinationOption = DestinationOption {
    key: "path-style",
    value: OptionValue::Flag,
    meaning: "Whether URLs have the bucket in the path instead of the host name",
    default: "`true` with an `endpoint`",
};
const SSE: DestinationOption = DestinationOption {
    key: "sse",
    value: OptionValue::OneOf(&["AES256", "aws:kms", "aws:kms:dsse"]),
    meaning: "How the store encrypts new objects: `AES256`, `aws:kms`, `aws:kms:dsse`",
    default: "the bucket's",
};
const SSE_KMS_KEY_ID: DestinationOption = DestinationOption {
    key: "sse-kms-key-id",
    value: OptionValue::Text,
    meaning: "The KMS key to encrypt with",
    default: "the default key",
};
const SSE_CUSTOMER_KEY: DestinationOption = DestinationOption {
    key: "sse-customer-key",
    value: OptionValue::Secret,
    meaning: "Key to encrypt with, 32 bytes in base64. The store forgets it: without it, nothing can be restored",
    default: "`SEAWALL_SSE_CUSTOMER_KEY`",
};

/// Storage classes whose objects take hours to become readable.
const ARCHIVES: &[&str] = &["GLACIER", "DEEP_ARCHIVE"];

/// How the store encrypts objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Encryption {
    /// With keys of the store, or of the provider's key service.
    Store {
        /// `AES256`, `aws:kms` or `aws:kms:dsse`.
        sse: String,
        /// The id of a key in the key service; `None` for the default one.
        kms_key_id: Option<String>,
    },
    /// With a key that every request carries.
    Customer {
        /// 32 bytes, base64.
        key: Secret,
        /// Its MD5 in base64, by which the store checks that it received the key correctly.
        md5: String,
    },
}

/// Where the objects are, and how to reach them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct S3Options {
    /// The destination's URL for display.
    pub url: String,
    /// The bucket.
    pub bucket: String,
    /// Stands before every name; empty, or ends in `/`.
    pub prefix: String,
    /// The store's API; `None` for Amazon's.
    pub endpoint: Option<String>,
    /// The region; `None` for that of the environment or the machine's profile.
    pub region: Option<String>,
    /// Id and secret of an access key; `None` for the default chain (environment, profile, role of the machine).
    pub key: Option<(String, Secret)>,
    /// Whether URLs have the bucket in the path instead of the host name.
    pub path_style: bool,
    /// The storage class of new objects.
    pub storage_class: Option<String>,
    /// How the store encrypts them; `None` for the bucket's default.
    pub encryption: Option<Encryption>,
    /// More certificates to trust.
    pub ca_file: Option<PathBuf>,
    /// How long a request may make no progress.
    pub timeout: Duration,
}

impl S3Options {
    /// Reads the options in `settings`.
    ///
    /// # Errors
    /// What is wrong, and what to write instead.
    pub(super) fn read(settings: &Settings<'_>) -> Result<Self, String> {
        let url = settings.url()?;
        let endpoint = settings.endpoint(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?;
        let storage_class = settings.text(&STORAGE_CLASS).map(|class| class.to_uppercase());
        if let Some(class) = storage_class.as_deref().filter(|class| ARCHIVES.contains(class)) {
            let advice = "use STANDARD_IA, ONEZONE_IA, INTELLIGENT_TIERING, GLACIER_IR …";
            return Err(format!("objects of the storage class {class} cannot be read at once: {advice}"));
        }
        Ok(Self {
            url: settings.shown(),
            bucket: bucket(
                &url,
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the options access-key-id and secret-access-key",
            )?,
            prefix: prefix(&url),
            path_style: settings.flag(&PATH_STYLE).unwrap_or(endpoint.is_some()),
            endpoint,
            region: settings.text(&REGION),
            key: key(settings)?,
            storage_class,
            encryption: encryption(settings)?,
            ca_file: settings.file(&CA_FILE),
            timeout: settings.timeout()?,
        })
    }
}

/// The configured key, or the one in Litestream's variables if the SDK's own are not set.
fn key(settings: &Settings<'_>) -> Result<Option<(String, Secret)>, String> {
    match (settings.text(&ACCESS_KEY_ID), settings.secret(&SECRET_ACCESS_KEY)) {
        (Some(id), Some(secret)) => Ok(Some((id, secret))),
        (None, None) if settings.variable(&["AWS_ACCESS_KEY_ID"]).is_some() => Ok(None),
        (None, None) => {
            let secret = settings.variable(&["LITESTREAM_SECRET_ACCESS_KEY"]).map(Secret::new);
            Ok(settings.variable(&["LITESTREAM_ACCESS_KEY_ID"]).zip(secret))
        }
        (Some(_), None) => Err("access-key-id needs a secret-access-key".to_owned()),
        (None, Some(_)) => Err("secret-access-key needs an access-key-id".to_owned()),
    }
}

/// How the store encrypts objects; `None` if that is not configured.
fn encryption(settings: &Settings<'_>) -> Result<Option<Encryption>, String> {
    let (sse, kms_key_id) = (settings.text(&SSE), settings.text(&SSE_KMS_KEY_ID));
    let mut customer_key = settings.secret(&SSE_CUSTOMER_KEY);
    if sse.is_none() && kms_key_id.is_none() {
        customer_key = customer_key.or_else(|| settings.variable(&["SEAWALL_SSE_CUSTOMER_KEY"]).map(Secret::new));
    }
    let sse = sse.or_else(|| kms_key_id.is_some().then(|| "aws:kms".to_owned()));
    match (sse, customer_key) {
        (Some(_), Some(_)) => Err("sse and sse-customer-key exclude each other: remove one".to_owned()),
        (None, None) => Ok(None),
        (None, Some(key)) => match BASE64_STANDARD.decode(key.reveal()) {
            Ok(bytes) if bytes.len() == 32 => {
                let md5 = BASE64_STANDARD.encode(Md5::digest(&bytes));
                Ok(Some(Encryption::Customer { key, md5 }))
            }
            _ => Err("sse-customer-key: write 32 bytes in base64, such as `openssl rand -base64 32` prints".to_owned()),
        },
        (Some(sse), None) => {
            if kms_key_id.is_some() && sse == "AES256" {
                return Err("sse-kms-key-id needs sse: aws:kms".to_owned());
            }
            Ok(Some(Encryption::Store { sse, kms_key_id }))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::DestinationOptions;
    use super::super::super::settings::read_as;
    use super::*;

    fn parse(url: &str) -> Result<S3Options, String> {
        read_as(S3Options::read, url, &DestinationOptions::default(), &[])
    }

    #[test]
    fn takes_bucket_and_prefix_apart() {
        for (url, bucket, prefix) in [
            ("s3://bucket", "bucket", ""),
            ("s3://bucket/", "bucket", ""),
            ("s3://my.bucket/a/b/", "my.bucket", "a/b/"),
            ("s3://bucket/a%20b?region=eu", "bucket", "a b/"),
        ] {
            let options = parse(url).unwrap();
            assert_eq!((options.bucket.as_str(), options.prefix.as_str()), (bucket, prefix), "{url}");
            assert!(!options.path_style);
        }
    }

    #[test]
    fn an_endpoint_means_path_style_unless_told() {
        let options = parse("s3://b/p?endpoint=http://127.0.0.1:8333").unwrap();
        assert_eq!((options.endpoint.as_deref(), options.path_style), (Some("http://127.0.0.1:8333"), true));
        assert_eq!(options.url, "s3://b/p");
        assert!(!parse("s3://b/p?endpoint=http://127.0.0.1:8333&path-style=false").unwrap().path_style);
    }

    #[test]
    fn configured_values_go_before_the_url_and_the_environment() {
        let variables = [("AWS_ENDPOINT_URL", "http://variable"), ("AWS_ACCESS_KEY_ID", "another")];
        let configured = DestinationOptions::default()
            .with("endpoint", "https://here")
            .with("access-key-id", "id")
            .with("secret-access-key", "secret");
        let options = read_as(S3Options::read, "s3://b?endpoint=http://there", &configured, &variables).unwrap();
        assert_eq!(options.endpoint.as_deref(), Some("https://here"));
        assert_eq!(options.key.unwrap().0, "id");
    }

    #[test]
    fn litestreams_variables_stand_in_for_missing_keys() {
        let none = DestinationOptions::default();
        let litestream = [("LITESTREAM_ACCESS_KEY_ID", "id"), ("LITESTREAM_SECRET_ACCESS_KEY", "secret")];
        let options = read_as(S3Options::read, "s3://b", &none, &litestream).unwrap();
        let (id, secret) = options.key.unwrap();
        assert_eq!((id.as_str(), secret.reveal()), ("id", "secret"));
        // The SDK finds its own variables itself, and they take precedence.
        let both = [litestream[0], litestream[1], ("AWS_ACCESS_KEY_ID", "own")];
        assert_eq!(read_as(S3Options::read, "s3://b", &none, &both).unwrap().key, None);
    }

    #[test]
    fn refuses_what_does_not_fit() {
        for url in ["s3://", "s3:///prefix", "s3://bucket:80/x", "s3://b?colour=red", "s3://b?endpoint=here"] {
            assert!(parse(url).is_err(), "{url}");
        }
        let error = parse("s3://id:hunter2@bucket/").unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
        let half = DestinationOptions::default().with("access-key-id", "id");
        let error = read_as(S3Options::read, "s3://b", &half, &[]).unwrap_err();
        assert!(error.contains("needs a secret-access-key"), "{error}");
    }

    #[test]
    fn encryption_is_checked_before_anything_is_uploaded() {
        let with = |options: &DestinationOptions| read_as(S3Options::read, "s3://b", options, &[]);
        let key_id = DestinationOptions::default().with("sse-kms-key-id", "alias/x");
        let expected = Encryption::Store { sse: "aws:kms".to_owned(), kms_key_id: Some("alias/x".to_owned()) };
        assert_eq!(with(&key_id).unwrap().encryption, Some(expected));
        let key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
        let customer = DestinationOptions::default().with("sse-customer-key", key);
        let expected = Encryption::Customer { key: Secret::new(key), md5: "tP/LI3N87DFaSk0aoqYgzg==".to_owned() };
        assert_eq!(with(&customer).unwrap().encryption, Some(expected));
        // For a restore, which only has a URL.
        let variables = [("SEAWALL_SSE_CUSTOMER_KEY", key)];
        let found = read_as(S3Options::read, "s3://b", &DestinationOptions::default(), &variables).unwrap();
        assert_eq!(found.encryption, with(&customer).unwrap().encryption);
        let one = |key: &str, value: &str| DestinationOptions::default().with(key, value);
        for (options, says) in [
            (one("sse", "rot13"), "use AES256, aws:kms"),
            (key_id.with("sse", "AES256"), "needs sse: aws:kms"),
            (customer.with("sse", "AES256"), "exclude each other"),
            (one("sse-customer-key", "c2hvcnQ="), "32 bytes"),
            (one("storage-class", "glacier"), "cannot be read"),
            (one("password", "x"), "`password` is not an option of s3://"),
        ] {
            let error = with(&options).unwrap_err();
            assert!(error.contains(says), "{error}");
        }
    }
}
