//! Syntax of Lua 5.1: checks code, and writes it again for Luau.
//! Guarantees that Luau reads only text that was written here, token by token, on the same lines. So nothing that Luau has added to the
//! language reaches it: types, attributes, operators, statements, forms of numbers and strings, or options in comments.
//! Guarantees that the code reaches an interrupt after a few operations on any path. Luau has them only at calls, returns and iterations,
//! and one comparison of long strings takes milliseconds. So calls are added to long stretches without one.
//!
//! The grammar is that of the Lua 5.1 Reference Manual, section 8. Errors have the texts of Redis.

mod lexer;
#[cfg(test)]
mod tests;

use self::lexer::{Lexer, Token};

/// Maximum depth of nested blocks and expressions, as in Lua 5.1.
const DEPTH_MAX: usize = 200;

/// Number of variables and fields that code may access without a call, before one is added.
const ACCESSES_MAX: usize = 32;

/// Start of an added call. It returns its arguments.
const CALL: &str = "(function(...) return ... end)(";

const UNARY_OPERATORS: [&str; 3] = ["-", "#", "not"];
const BINARY_OPERATORS: [&str; 15] = [
    "+", "-", "*", "/", "%", "^", "..", "==", "~=", "<", "<=", ">", ">=", "and", "or",
];

/// Error in code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{line}: {message}")]
pub(crate) struct SyntaxError {
    line: usize,
    message: String,
}

/// Returns the code for Luau that means the same as this code for Lua 5.1.
pub(crate) fn translate(code: &[u8]) -> Result<String, SyntaxError> {
    let mut lexer = Lexer::new(code);
    let mut parser = Parser {
        token: lexer.next()?,
        ahead: None,
        lexer,
        output: String::with_capacity(code.len()),
        output_line: 1,
        depth: 0,
        accesses: 0,
        accesses_peak: 0,
        scope: Scope {
            has_varargs: true,
            is_in_loop: false,
        },
    };
    parser.block()?;
    match parser.token {
        Token::End => Ok(parser.output),
        Token::Symbol(_) | Token::Name(_) | Token::Number(..) | Token::String(..) | Token::Invalid(_) => {
            Err(parser.expected("<eof>"))
        }
    }
}

/// Recursive descent parser. Each method consumes one rule of the grammar, and writes its tokens.
struct Parser<'c> {
    lexer: Lexer<'c>,
    /// Next token to consume.
    token: Token<'c>,
    /// Token after that, if it was read already.
    ahead: Option<Token<'c>>,
    output: String,
    /// Line of the last token that was consumed.
    output_line: usize,
    depth: usize,
    /// Number of accesses to variables and fields since the last call, on the path with the most.
    accesses: usize,
    /// Highest such number within the innermost [`Parser::branching`].
    accesses_peak: usize,
    scope: Scope,
}

/// Properties of the enclosing function and loop.
#[derive(Clone, Copy)]
struct Scope {
    has_varargs: bool,
    is_in_loop: bool,
}

/// Kind of an expression that begins with a name or a parenthesis.
#[derive(PartialEq)]
enum Prefix {
    Variable,
    Call,
    Parenthesized,
}

type Parsed<T = ()> = Result<T, SyntaxError>;

/// Statements.
impl Parser<'_> {
    fn block(&mut self) -> Parsed {
        self.nested(|parser| parser.branching(Self::statements))
    }

    fn statements(&mut self) -> Parsed {
        let mut is_last = false;
        while !is_last && !self.is_at_end_of_block() {
            is_last = self.is_at(&["return", "break"]);
            self.add_call(self.output.len(), ");");
            self.statement()?;
            // After an added call, a statement that begins with a parenthesis would be taken for arguments.
            if !self.accept(";")? {
                self.output.push(';');
            }
        }
        Ok(())
    }

    fn is_at_end_of_block(&self) -> bool {
        self.token == Token::End || self.is_at(&["else", "elseif", "end", "until"])
    }

    fn statement(&mut self) -> Parsed {
        let line = self.lexer.line();
        if self.accept("if")? {
            self.branching(Self::branches)?;
            self.close("end", "if", line)
        } else if self.accept("while")? {
            self.expression()?;
            self.expect("do")?;
            self.loop_body("end", "while", line)
        } else if self.accept("for")? {
            self.for_head()?;
            self.expect("do")?;
            self.loop_body("end", "for", line)
        } else if self.accept("repeat")? {
            self.loop_body("until", "repeat", line)?;
            self.expression()
        } else if self.accept("do")? {
            self.block()?;
            self.close("end", "do", line)
        } else if self.accept("function")? {
            self.list(".", Self::name)?;
            if self.accept(":")? {
                self.name()?;
            }
            self.function_body(line)
        } else if self.accept("local")? {
            self.local()
        } else if self.accept("return")? {
            if !self.is_at_end_of_block() && !self.is_at(&[";"]) {
                self.list(",", Self::expression)?;
            }
            Ok(())
        } else if self.accept("break")? {
            self.require(self.scope.is_in_loop, "no loop to break")
        } else {
            self.call_or_assignment()
        }
    }

    fn branches(&mut self) -> Parsed {
        self.list("elseif", |parser| {
            parser.expression()?;
            parser.expect("then")?;
            parser.block()
        })?;
        if self.accept("else")? {
            self.block()?;
        }
        Ok(())
    }

    fn for_head(&mut self) -> Parsed {
        self.name()?;
        if self.accept("=")? {
            self.expression()?;
            self.expect(",")?;
            self.expression()?;
            if self.accept(",")? {
                self.expression()?;
            }
            return Ok(());
        }
        self.require(self.is_at(&[",", "in"]), "'=' or 'in' expected")?;
        while self.accept(",")? {
            self.name()?;
        }
        self.expect("in")?;
        self.list(",", Self::expression)
    }

    fn loop_body(&mut self, closer: &str, opener: &str, line: usize) -> Parsed {
        self.block_in(Scope {
            is_in_loop: true,
            ..self.scope
        })?;
        self.close(closer, opener, line)
    }

    fn block_in(&mut self, scope: Scope) -> Parsed {
        let outer = std::mem::replace(&mut self.scope, scope);
        self.block()?;
        self.scope = outer;
        Ok(())
    }

    fn local(&mut self) -> Parsed {
        if self.accept("function")? {
            self.name()?;
            return self.function_body(self.lexer.line());
        }
        self.list(",", Self::name)?;
        if self.accept("=")? {
            self.list(",", Self::expression)?;
        }
        Ok(())
    }

    fn call_or_assignment(&mut self) -> Parsed {
        let mut target = self.prefix_expression()?;
        if target == Prefix::Call {
            return Ok(());
        }
        loop {
            self.require(target == Prefix::Variable, "syntax error")?;
            if !self.accept(",")? {
                break;
            }
            target = self.prefix_expression()?;
        }
        self.expect("=")?;
        self.list(",", Self::expression)
    }

    fn function_body(&mut self, line: usize) -> Parsed {
        self.expect("(")?;
        let (mut has_varargs, mut has_more) = (false, !self.is_at(&[")"]));
        while has_more {
            has_varargs = self.is_at(&["..."]);
            self.require(has_varargs || self.is_at_name(), "<name> or '...' expected")?;
            self.advance()?;
            has_more = !has_varargs && self.accept(",")?;
        }
        self.expect(")")?;
        self.block_in(Scope {
            has_varargs,
            is_in_loop: false,
        })?;
        self.close("end", "function", line)
    }
}

/// Expressions. Operators have the same precedence in Luau, so it is left to Luau.
impl Parser<'_> {
    fn expression(&mut self) -> Parsed {
        self.nested(|parser| {
            let (outer_peak, mut may_skip) = (std::mem::take(&mut parser.accesses_peak), false);
            loop {
                while parser.is_at(&UNARY_OPERATORS) {
                    parser.advance()?;
                }
                let start = parser.output.len();
                parser.operand()?;
                parser.add_call(start, ")");
                may_skip |= parser.is_at(&["and", "or"]);
                if may_skip {
                    parser.accesses = parser.accesses.max(parser.accesses_peak);
                }
                if !parser.is_at(&BINARY_OPERATORS) {
                    parser.accesses_peak = parser.accesses_peak.max(outer_peak);
                    return Ok(());
                }
                parser.advance()?;
            }
        })
    }

    fn operand(&mut self) -> Parsed {
        match self.token {
            Token::Number(..) | Token::String(..) | Token::Symbol("nil" | "true" | "false") => self.advance(),
            Token::Symbol("...") => {
                self.require(self.scope.has_varargs, "cannot use '...' outside a vararg function")?;
                self.advance()
            }
            Token::Symbol("{") => self.table(),
            Token::Symbol("function") => {
                self.advance()?;
                self.function_body(self.lexer.line())
            }
            Token::Symbol(_) | Token::Name(_) | Token::Invalid(_) | Token::End => self.prefix_expression().map(drop),
        }
    }

    fn prefix_expression(&mut self) -> Parsed<Prefix> {
        let line = self.lexer.line();
        let mut kind = if self.accept("(")? {
            self.expression()?;
            self.close(")", "(", line)?;
            Prefix::Parenthesized
        } else {
            self.require(self.is_at_name(), "unexpected symbol")?;
            self.advance()?;
            Prefix::Variable
        };
        loop {
            kind = if self.accept(".")? {
                self.name()?;
                Prefix::Variable
            } else if self.accept_index()? {
                Prefix::Variable
            } else if self.accept(":")? {
                self.name()?;
                let has_arguments = self.accept_arguments()?;
                self.require(has_arguments, "function arguments expected")?;
                Prefix::Call
            } else if self.accept_arguments()? {
                Prefix::Call
            } else {
                return Ok(kind);
            };
        }
    }

    fn accept_index(&mut self) -> Parsed<bool> {
        let is_index = self.accept("[")?;
        if is_index {
            self.expression()?;
            self.expect("]")?;
        }
        Ok(is_index)
    }

    fn accept_arguments(&mut self) -> Parsed<bool> {
        let line = self.lexer.line();
        if self.is_at(&["("]) {
            let ambiguous = "ambiguous syntax (function call x new statement)";
            self.require(line == self.output_line, ambiguous)?;
            self.advance()?;
            if !self.is_at(&[")"]) {
                self.list(",", Self::expression)?;
            }
            self.close(")", "(", line)?;
        } else if matches!(self.token, Token::String(..) | Token::Symbol("{")) {
            self.operand()?;
        } else {
            return Ok(false);
        }
        self.accesses = 0;
        Ok(true)
    }

    fn table(&mut self) -> Parsed {
        let line = self.lexer.line();
        self.expect("{")?;
        while !self.is_at(&["}"]) {
            if self.is_at_name() && *self.ahead.insert(self.lexer.next()?) == Token::Symbol("=") {
                self.name()?;
                self.expect("=")?;
            } else if self.accept_index()? {
                self.expect("=")?;
            }
            self.expression()?;
            if !self.accept(",")? && !self.accept(";")? {
                break;
            }
        }
        self.close("}", "{", line)
    }
}

/// Interrupts.
impl Parser<'_> {
    /// Consumes a rule of which any part may be skipped at run time, with the calls in it.
    fn branching(&mut self, rule: fn(&mut Self) -> Parsed) -> Parsed {
        let outer_peak = std::mem::replace(&mut self.accesses_peak, self.accesses);
        rule(self)?;
        self.accesses = self.accesses_peak;
        self.accesses_peak = self.accesses_peak.max(outer_peak);
        Ok(())
    }

    /// Makes the output from this offset on the argument of a call, if one is due.
    fn add_call(&mut self, start: usize, end: &str) {
        if self.accesses >= ACCESSES_MAX {
            let line_breaks = self
                .output
                .bytes()
                .skip(start)
                .take_while(|byte| *byte == b'\n')
                .count();
            self.output.insert_str(start + line_breaks, CALL);
            self.output.push_str(end);
            self.accesses = 0;
        }
    }
}

/// Tokens.
impl Parser<'_> {
    /// Writes the token, and reads the next one.
    fn advance(&mut self) -> Parsed {
        let line = self.lexer.line();
        self.output.extend((self.output_line..line).map(|_| '\n'));
        self.output_line = line;
        self.accesses += usize::from(self.is_at_name() || self.is_at(&["..."]));
        self.accesses_peak = self.accesses_peak.max(self.accesses);
        self.token.write_to(&mut self.output);
        self.output.push(' ');
        self.token = self.ahead.take().map_or_else(|| self.lexer.next(), Ok)?;
        Ok(())
    }

    fn is_at(&self, symbols: &[&str]) -> bool {
        matches!(self.token, Token::Symbol(symbol) if symbols.contains(&symbol))
    }

    fn is_at_name(&self) -> bool {
        matches!(self.token, Token::Name(_))
    }

    /// Consumes the symbol if it is the next token.
    fn accept(&mut self, symbol: &str) -> Parsed<bool> {
        let is_next = self.is_at(&[symbol]);
        if is_next {
            self.advance()?;
        }
        Ok(is_next)
    }

    fn expect(&mut self, symbol: &str) -> Parsed {
        self.accept(symbol)?.then_some(()).ok_or_else(|| self.expected(symbol))
    }

    /// Consumes the symbol that closes what was opened on a line.
    fn close(&mut self, closer: &str, opener: &str, line: usize) -> Parsed {
        if !self.is_at(&[closer]) && line != self.lexer.line() {
            return Err(self.error(&format!("'{closer}' expected (to close '{opener}' at line {line})")));
        }
        self.expect(closer)
    }

    fn name(&mut self) -> Parsed {
        self.require(self.is_at_name(), "'<name>' expected")?;
        self.advance()
    }

    /// Consumes one or more items.
    fn list(&mut self, separator: &str, item: fn(&mut Self) -> Parsed) -> Parsed {
        item(self)?;
        while self.accept(separator)? {
            item(self)?;
        }
        Ok(())
    }

    fn nested(&mut self, rule: fn(&mut Self) -> Parsed) -> Parsed {
        if self.depth == DEPTH_MAX {
            let (line, message) = (self.lexer.line(), "chunk has too many syntax levels".to_owned());
            return Err(SyntaxError { line, message });
        }
        self.depth += 1;
        rule(self)?;
        self.depth -= 1;
        Ok(())
    }

    fn require(&self, holds: bool, message: &str) -> Parsed {
        holds.then_some(()).ok_or_else(|| self.error(message))
    }

    fn expected(&self, symbol: &str) -> SyntaxError {
        self.error(&format!("'{symbol}' expected"))
    }

    fn error(&self, message: &str) -> SyntaxError {
        self.lexer.error(message, &self.token.text())
    }
}
