//! Query parameters of a request.
//! Unknown and repeated parameters are refused by name. If there are too many, only their number is reported.

use axum::extract::Query;
use axum::http::Uri;
use tenure_admin::FieldError;

use crate::service::{ApiError, Argument, Code, Form};

/// Maximum number of query parameters. Each is compared with all before it.
const PARAMETERS_MAX: usize = 32;

/// Returns the query parameters of a request with these options. Etags are in a header instead.
pub(super) fn read(uri: &Uri, options: &[Argument]) -> Result<Vec<(String, String)>, ApiError> {
    if uri.query().unwrap_or_default().split('&').nth(PARAMETERS_MAX).is_some() {
        let detail = format!("the query has too many parameters: at most {PARAMETERS_MAX} are allowed");
        return Err(ApiError::new(Code::Invalid, detail));
    }
    let malformed = |_| {
        ApiError::new(
            Code::Malformed,
            "the query cannot be parsed: expected name=value&name=value",
        )
    };
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(uri).map_err(malformed)?;
    let allowed = || options.iter().filter(|option| option.1 != Form::Etags);
    let error = |(at, (name, value)): (usize, &(String, String))| {
        let rule = match allowed().find(|option| option.0 == name) {
            None if allowed().next().is_none() => "unknown: this path takes no query parameters".to_owned(),
            None => format!(
                "unknown: this path takes {}",
                Vec::from_iter(allowed().map(|option| option.0)).join(", ")
            ),
            Some(_) if pairs.iter().take(at).any(|(earlier, _)| earlier == name) => "named twice".to_owned(),
            Some(Argument(_, Form::Flag, _)) if value.parse::<bool>().is_err() => "true or false".to_owned(),
            Some(_) => return None,
        };
        let field = name.clone();
        Some(FieldError { field, rule })
    };
    let errors = Vec::from_iter(pairs.iter().enumerate().filter_map(error));
    if errors.is_empty() {
        Ok(pairs)
    } else {
        Err(ApiError::invalid(errors))
    }
}
