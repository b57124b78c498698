//! Keeps the times of resting ports: notes when a rest has begun, and ends it long after the tenant was deleted.

use tenure_control_model::{Change, Write};

use crate::view::View;

pub(super) fn plan(view: &View) -> Vec<Change> {
    Vec::from_iter(
        view.has_ports_to_age(view.now)
            .then(|| Write::AgePorts(view.now).into()),
    )
}
