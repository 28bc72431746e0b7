//! Parses the syntax that Traefik's rules and constraints share: calls joined by `&&`, `||`, `!` and
//! parentheses.

const MAX_DEPTH: usize = 32;

/// An expression whose calls are not interpreted yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expression {
    Call(String, Vec<String>),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
}

pub(super) fn parse(text: &str) -> Option<Expression> {
    let mut parser = Parser { rest: text, depth: 0 };
    parser.any().filter(|_| parser.rest.trim().is_empty())
}

struct Parser<'a> {
    rest: &'a str,
    depth: usize,
}

impl<'a> Parser<'a> {
    fn eat(&mut self, token: &str) -> bool {
        self.rest.trim_start().strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    fn separated<T>(
        &mut self,
        separator: &str,
        item: fn(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn any(&mut self) -> Option<Expression> {
        self.separated("||", |parser| parser.separated("&&", Parser::term).map(Expression::All))
            .map(Expression::Any)
    }

    fn term(&mut self) -> Option<Expression> {
        self.depth += 1;
        let expression = if self.depth > MAX_DEPTH {
            None
        } else if self.eat("!") {
            self.term().map(Box::new).map(Expression::Not)
        } else if self.eat("(") {
            self.any().filter(|_| self.eat(")"))
        } else {
            self.call()
        };
        self.depth -= 1;
        expression
    }

    fn call(&mut self) -> Option<Expression> {
        let name = self.until("(")?.trim();
        let arguments = self.separated(",", Parser::string).filter(|_| self.eat(")"))?;
        Some(Expression::Call(name.to_owned(), arguments))
    }

    fn string(&mut self) -> Option<String> {
        if self.eat("\"") {
            return Some(self.until("\"")?.replace("\\\\", "\\"));
        }
        if self.eat("`") { self.until("`").map(str::to_owned) } else { None }
    }
}
