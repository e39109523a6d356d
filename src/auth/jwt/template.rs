//! Configured grants with claims filled in, such as `all:users/{sub}`.
//!
//! A claim fills exactly one path segment, and the result is never parsed again. So no value can add a grant, or reach
//! the path of another value.

use std::str::FromStr;

use thiserror::Error;

use super::claims::{Claims, identifier};
use crate::advice;
use crate::grant::{Grant, GrantError, Grants, is_segment};
use crate::right::{Right, Rights};

/// The most grants that one template yields from array claims.
const MAX_GRANTS: usize = 256;

/// A grant whose path may name claims in braces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantTemplate {
    rights: Rights,
    /// The text before each claim, and the claim's name.
    claims: Vec<(String, String)>,
    /// The text after the last claim.
    rest: String,
}

/// Why a text is not a valid grant template.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TemplateError {
    /// The text is not a valid grant, whatever the values of the claims.
    #[error(transparent)]
    Grant(#[from] GrantError),
    /// Braces are unbalanced or empty.
    #[error("write a claim's name in one pair of braces, as in all:users/{{sub}}")]
    Braces,
    /// `{a}-{b}` would give `x-y` and `z` the path of `x` and `y-z`.
    #[error("a path segment can have only one claim")]
    Ambiguous,
    /// Every user of the provider could administer the cluster.
    #[error("the administer permission cannot be granted to every JWT")]
    Administer,
}

impl FromStr for GrantTemplate {
    type Err = TemplateError;

    fn from_str(text: &str) -> Result<Self, TemplateError> {
        // A claim's name may be a URL, so the names are taken out before the path is checked.
        let mut pieces = text.split('{');
        let mut literals = vec![pieces.next().unwrap_or_default()];
        let mut names = Vec::new();
        for piece in pieces {
            let (name, literal) = piece.split_once('}').ok_or(TemplateError::Braces)?;
            names.push(name.trim().to_owned());
            literals.push(literal);
        }
        if names.iter().any(String::is_empty) || literals.iter().any(|literal| literal.contains('}')) {
            return Err(TemplateError::Braces);
        }
        let (rights, path) = literals.join("{}").parse::<Grant>()?.into_parts();
        if rights.has(Right::Administer) {
            return Err(TemplateError::Administer);
        }
        if path.split('/').any(|segment| segment.matches("{}").count() > 1) {
            return Err(TemplateError::Ambiguous);
        }
        let mut literals: Vec<String> = path.split("{}").map(ToOwned::to_owned).collect();
        let rest = literals.pop().unwrap_or_default();
        let claims = literals.into_iter().zip(names).collect();
        Ok(Self { rights, claims, rest })
    }
}

impl GrantTemplate {
    /// Whether some value of another claim gives `other` the folder that this template gives to a subject. A team named 42 would
    /// then have the streams of user 42.
    #[must_use]
    pub fn is_reached_by(&self, other: &Self) -> bool {
        let mut pairs = self.claims.iter().zip(&other.claims);
        pairs
            .find(|(own, other)| own != other)
            .is_some_and(|((own_text, own_claim), (text, claim))| {
                own_claim == "sub" && claim != "sub" && own_text.starts_with(text.as_str())
            })
    }

    /// What the author probably meant, as [`Grant::advice`], also if a claim is written as in another template language.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        advice::for_template(self.rights, &self.claims, &self.rest)
    }

    /// One grant for each combination of values. Sets `hint` if any is left out.
    fn expand(&self, claims: &Claims, hint: &mut Option<String>) -> Vec<Grant> {
        let mut paths = vec![String::new()];
        for (before, name) in &self.claims {
            let items = claims.items(name);
            let values: Vec<String> = items
                .iter()
                .filter_map(identifier)
                .filter(|value| is_segment(value))
                .collect();
            if items.is_empty() {
                *hint = Some(format!("the JWT lacks the claim {name}, which auth_jwt_grants uses"));
            } else if values.len() < items.len() {
                *hint = Some(format!(
                    "a value of the JWT's claim {name} is not a single path segment"
                ));
            } else if paths.len() * values.len() > MAX_GRANTS {
                *hint = Some(format!(
                    "the JWT's claim {name} has too many values: only {MAX_GRANTS} grants are made from them"
                ));
            }
            let longer = paths
                .iter()
                .flat_map(|path| values.iter().map(move |value| format!("{path}{before}{value}")));
            paths = longer.take(MAX_GRANTS).collect();
        }
        paths
            .into_iter()
            .map(|path| Grant::new(self.rights, path + &self.rest))
            .collect()
    }
}

/// The grants of a token without a `weir` claim, and why some are missing.
pub(super) fn expand(templates: &[GrantTemplate], claims: &Claims) -> (Grants, Option<String>) {
    if templates.is_empty() {
        let hint = "the JWT has no claim weir, and auth_jwt_grants is not set".to_owned();
        return (Grants::default(), Some(hint));
    }
    let mut hint = None;
    let mut grants = Vec::new();
    for template in templates {
        grants.extend(template.expand(claims, &mut hint));
    }
    (Grants::from_iter(grants), hint)
}
