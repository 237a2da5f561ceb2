//! Revokes certificates, by adding them to the authority's list.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{RevokedCertParams, SerialNumber, date_time_ymd};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use seawall_host::disk;
use seawall_host::time::UnixMillis;
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use super::super::tls::Revocations;
use super::write::{WriteError, load, put, text};

/// The file with the list.
pub(super) const LIST: &str = "crl.pem";

/// What is revoked.
#[derive(Default)]
pub(super) struct Revoked {
    /// Grows with each list.
    pub(super) number: u64,
    pub(super) certificates: Vec<RevokedCertParams>,
}

/// Adds certificates to the revocation list of the authority in `directory`, and returns the path of the list. Earlier
/// entries stay unchanged.
///
/// # Errors
/// [`WriteError`]. The list is unchanged then.
pub async fn revoke(directory: &Path, cluster: &str, files: &[PathBuf]) -> Result<PathBuf, WriteError> {
    let authority = load(directory, cluster).await?;
    let list = directory.join(LIST);
    let invalid = |file: &Path, cause: String| WriteError::NotToRevoke { file: file.to_owned(), cause };
    let mut revoked = if disk::exists(&list).await? {
        read(text(&list).await?.as_bytes()).map_err(|cause| invalid(&list, cause))?
    } else {
        Revoked::default()
    };
    let now = UnixMillis::now();
    for file in files {
        let serial = serial(text(file).await?.as_bytes(), authority.certificate());
        let serial = SerialNumber::from_slice(&serial.map_err(|cause| invalid(file, cause))?);
        if revoked.certificates.iter().all(|known| known.serial_number != serial) {
            let since = Duration::from_millis(u64::try_from(now.0).unwrap_or_default());
            revoked.certificates.push(RevokedCertParams {
                serial_number: serial,
                revocation_time: date_time_ymd(1970, 1, 1) + since,
                reason_code: None,
                invalidity_date: None,
            });
        }
    }
    revoked.number += 1;
    let signed = authority.revocation_list(revoked, now)?;
    check(&signed, authority.certificate()).map_err(|cause| WriteError::OtherAuthority {
        file: directory.join("ca.pem"),
        cluster: cluster.to_owned(),
        cause,
    })?;
    put(&list, signed, false, true).await?;
    disk::sync_directory(directory).await?;
    Ok(list)
}

/// Checks that others can verify the list with the authority's certificate.
fn check(list: &str, authority: &str) -> Result<(), String> {
    let authority = CertificateDer::from_pem_slice(authority.as_bytes()).map_err(|error| error.to_string())?;
    match Revocations::read(list.as_bytes(), &[authority])?.complaints(0).pop() {
        Some(complaint) => Err(complaint),
        None => Ok(()),
    }
}

/// The serial number of the first certificate in `pem`, if `authority` issued it.
fn serial(pem: &[u8], authority: &str) -> Result<Vec<u8>, String> {
    let der =
        |pem: &[u8]| CertificateDer::from_pem_slice(pem).map_err(|error| format!("no certificate (PEM): {error}"));
    let (certificate, authority) = (der(pem)?, der(authority.as_bytes())?);
    let parse = |error: x509_parser::nom::Err<X509Error>| format!("no certificate: {error}");
    let (_, certificate) = X509Certificate::from_der(&certificate).map_err(parse)?;
    let (_, authority) = X509Certificate::from_der(&authority).map_err(parse)?;
    if certificate.subject().as_raw() == authority.subject().as_raw() {
        return Err("it is the authority itself: replace it, see docs/nodes/certificates.md".to_owned());
    }
    certificate
        .verify_signature(Some(authority.public_key()))
        .map_err(|_| "this authority did not issue it".to_owned())?;
    Ok(certificate.raw_serial().to_vec())
}

/// Reads an existing list.
fn read(pem: &[u8]) -> Result<Revoked, String> {
    let invalid = |error: &dyn std::fmt::Display| format!("no revocation list (PEM): {error}");
    let der = CertificateRevocationListDer::from_pem_slice(pem).map_err(|error| invalid(&error))?;
    let (_, list) = CertificateRevocationList::from_der(&der).map_err(|error| invalid(&error))?;
    let number = list.crl_number().and_then(|number| u64::try_from(number).ok()).unwrap_or_default();
    let certificates = list.iter_revoked_certificates().map(|revoked| {
        let since = Duration::from_secs(u64::try_from(revoked.revocation_date.timestamp()).unwrap_or_default());
        RevokedCertParams {
            serial_number: SerialNumber::from_slice(revoked.raw_serial()),
            revocation_time: date_time_ymd(1970, 1, 1) + since,
            reason_code: None,
            invalidity_date: None,
        }
    });
    Ok(Revoked { number, certificates: certificates.collect() })
}

#[cfg(test)]
mod tests {
    use super::super::super::identity::Role;
    use super::super::{Authority, Subject};
    use super::*;

    /// Writes an authority, and a certificate that it issued. Returns the certificate's file.
    async fn make(directory: &Path, authority: &Authority) -> PathBuf {
        let subject = Subject { role: Role::Agent, name: "app".to_owned(), hosts: Vec::new() };
        let issued = authority.issue(&subject, UnixMillis::now(), 1).unwrap();
        let file = directory.join("agent-app.pem");
        put(&directory.join("ca.pem"), authority.certificate().to_owned(), false, true).await.unwrap();
        put(&directory.join("ca.key"), authority.key().to_owned(), true, true).await.unwrap();
        put(&file, issued.certificate, false, true).await.unwrap();
        file
    }

    async fn certificate(file: &Path) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(text(file).await.unwrap().as_bytes()).unwrap()
    }

    #[tokio::test]
    async fn what_was_revoked_stays_so_and_another_authority_of_the_same_name_is_not_meant() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let [old, new] = [(); 2].map(|()| Authority::create("prod", UnixMillis::now(), 10).unwrap());
        let mut revoked = Vec::new();
        for _ in 0..2 {
            let file = make(directory, &old).await;
            revoke(directory, "prod", &[file.clone(), file.clone()]).await.unwrap();
            revoked.push(certificate(&file).await);
        }
        let list = text(&directory.join(LIST)).await.unwrap();
        assert_eq!(read(list.as_bytes()).unwrap().certificates.len(), 2);
        let other = certificate(&make(directory, &new).await).await;
        let [old, new] = [old, new].map(|it| CertificateDer::from_pem_slice(it.certificate().as_bytes()).unwrap());

        let both = Revocations::read(list.as_bytes(), &[new.clone(), old]).unwrap();
        assert!(revoked.iter().all(|certificate| both.check([certificate]).is_err()));
        assert!(both.check([&other]).is_ok() && both.complaints(0).is_empty());
        assert!(both.complaints(u64::MAX).pop().unwrap().contains("out of date"));
        let foreign = Revocations::read(list.as_bytes(), &[new]).unwrap();
        assert!(foreign.check(&revoked).is_ok());
        assert!(foreign.complaints(0).pop().unwrap().contains("none of the authorities"));
    }

    #[tokio::test]
    async fn only_the_authoritys_own_certificates_are_revoked_by_it() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let [own, other] = [(); 2].map(|()| Authority::create("prod", UnixMillis::now(), 10).unwrap());
        let file = make(directory, &other).await;
        put(&directory.join("ca.pem"), own.certificate().to_owned(), false, true).await.unwrap();
        let refused = revoke(directory, "prod", &[file]).await.unwrap_err();
        assert!(refused.to_string().contains("this authority did not issue it"), "{refused}");
        // The key is still the other one's.
        let refused = revoke(directory, "prod", &[]).await.unwrap_err();
        assert!(matches!(refused, WriteError::OtherAuthority { .. }), "{refused}");
        assert!(!directory.join(LIST).exists());
    }
}
