//! Instruments every action of a template to count steps and track the line.
//!
//! The language has no bound of its own: templates that call each other twice take a time that doubles with
//! each of them. And an error at run time does not say where it happened.

use gotmpl::parse::{ActionNode, CommandNode, Expr, ListNode, Node, Number, PipeNode, Pos};

use crate::{Error, functions};

/// Adds the steps to a tree.
///
/// # Errors
/// When it calls a function that does not exist.
pub(crate) fn count(list: &mut ListNode) -> Result<(), Error> {
    let mut counted = Vec::with_capacity(list.nodes.len() * 2);
    for mut node in list.nodes.drain(..) {
        match &mut node {
            Node::Text(_) | Node::Break(_) | Node::Continue(_) | Node::Define(_) => {}
            Node::List(inner) => count(inner)?,
            Node::Action(action) => {
                known(&action.pipe)?;
                counted.push(step(action.pos));
            }
            Node::If(branch) | Node::Range(branch) | Node::With(branch) => {
                known(&branch.pipe)?;
                counted.push(step(branch.pos));
                count(&mut branch.body)?;
                branch.else_body.as_mut().map_or(Ok(()), count)?;
            }
            Node::Template(call) => {
                call.pipe.as_ref().map_or(Ok(()), known)?;
                counted.push(step(call.pos));
            }
        }
        counted.push(node);
    }
    list.nodes = counted;
    Ok(())
}

/// The call of [`functions::STEP`] with the line.
fn step(pos: Pos) -> Node {
    let line = i64::try_from(pos.line).unwrap_or(i64::MAX);
    let args =
        vec![Expr::Identifier(pos, functions::STEP.into()), Expr::Number(pos, Number::Int(line))];
    let commands = vec![CommandNode { pos, args }];
    Node::Action(ActionNode {
        pos,
        pipe: PipeNode { pos, decl: Vec::new(), commands, is_assign: false },
    })
}

/// Go refuses an unknown function when it reads the template.
fn known(pipe: &PipeNode) -> Result<(), Error> {
    pipe.commands.iter().flat_map(|command| &command.args).try_for_each(known_in)
}

fn known_in(expression: &Expr) -> Result<(), Error> {
    match expression {
        Expr::Identifier(pos, name) if !functions::exists(name) => {
            Err(Error::Wrong { line: pos.line, message: format!("there is no function {name:?}") })
        }
        Expr::Pipe(_, pipe) => known(pipe),
        Expr::Chain(_, inner, _) => known_in(inner),
        _ => Ok(()),
    }
}
