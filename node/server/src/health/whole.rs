//! A status in several parts.

use seawall_proto::v1::GetStatusResponse;

/// Puts a status with many databases together. `ask` returns the part that begins with the database of this number.
///
/// # Errors
/// The first one of `ask`.
pub async fn whole_status<E, F>(ask: impl Fn(u64) -> F) -> Result<GetStatusResponse, E>
where
    F: Future<Output = Result<GetStatusResponse, E>>,
{
    let mut status = ask(0).await?;
    while status.next > 0 {
        let part = ask(status.next).await?;
        status.databases.extend(part.databases);
        // A node that would repeat itself is not asked again.
        status.next = if part.next > status.next { part.next } else { 0 };
    }
    Ok(status)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use seawall_proto::v1::DatabaseStatus;

    use super::*;

    #[tokio::test]
    async fn all_parts_are_asked_for_and_none_twice() {
        let names = ["a", "b", "c"];
        for last in [0, 1, 2] {
            let whole = whole_status(|from| async move {
                let name = names[usize::try_from(from).unwrap()].to_owned();
                let databases = vec![DatabaseStatus { name, ..DatabaseStatus::default() }];
                let next = if from == 2 { last } else { from + 1 };
                Ok::<_, Infallible>(GetStatusResponse { databases, next, ..GetStatusResponse::default() })
            });
            let found: Vec<String> = whole.await.unwrap().databases.into_iter().map(|database| database.name).collect();
            assert_eq!(found, names, "the last part leads to {last}");
        }
    }
}
