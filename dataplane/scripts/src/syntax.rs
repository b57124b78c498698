//! Syntax of Lua 5.1: checks code, and writes it again for Luau.
//! Guarantees that Luau reads only text that was written here, token by token, on the same lines. So nothing that Luau has added to the
//! language reaches it: types, attributes, operators, statements, forms of numbers and strings, or options in comments.
//! Guarantees that the code reaches an interrupt after a few operations on any path. Luau has them only at calls, returns and iterations,
//! and one comparison of long strings takes milliseconds. So calls are added to long stretches without one.
//!
//! The grammar is that of the Lua 5.1 Reference Manual, section 8. Errors have the texts of Redis. Where Luau would do something else than
//! Lua 5.1, or refuse the code, it gets other code. Names that are added begin with `__tenure_`, which is left out here:
//!
//! | Lua 5.1 | Luau | reason |
//! |---|---|---|
//! | `a .. b` | `text(a) .. text(b)` | Luau writes all digits of a number |
//! | `function(...)` that names `arg` | begins with `local arg = pack(...)` | Luau has no `arg` |
//! | `a, b = c, d` | `a, b = pass(c, d)` | Luau sets `a` before it evaluates `d` |
//! | `for k in t` | `for k in iterator(t)` | Luau iterates over a table that it can't call |
//! | `#a`, `a == b`, `a .. b` | `length(a)` and so on, if the code names the metamethod | Luau calls it in other cases |
//! | a long chain of operators, indexes, calls or `elseif` | several short ones | Luau needs a register or a level for each link |

mod lexer;
mod rewrite;
#[cfg(test)]
mod tests;

pub(crate) use self::lexer::hexadecimal;
use self::lexer::{Lexer, Token};
pub(crate) use self::rewrite::HELPERS;
use self::rewrite::{Chain, Output};

/// Maximum depth of nested blocks and expressions, as in Lua 5.1.
const DEPTH_MAX: usize = 200;

/// Number of variables and fields that code may access without a call, before one is added.
const ACCESSES_MAX: usize = 32;

/// Binary operators, with their precedence towards the operand on the left and on the right.
const BINARY_OPERATORS: [(&[&str], u8, u8); 7] = [
    (&["or"], 1, 1),
    (&["and"], 2, 2),
    (&["==", "~=", "<", "<=", ">", ">="], 3, 3),
    (&[".."], 5, 4),
    (&["+", "-"], 6, 6),
    (&["*", "/", "%"], 7, 7),
    (&["^"], 10, 9),
];
const UNARY_OPERATORS: [&str; 3] = ["-", "#", "not"];
const UNARY_PRECEDENCE: u8 = 8;

/// Operators that a helper replaces in code that contains the name of their metamethod.
const OVERLOADS: [(&str, &str, &str); 4] = [
    ("#", "__len", "length"),
    ("==", "__eq", "equal"),
    ("~=", "__eq", "unequal"),
    ("..", "__concat", "concat"),
];

/// Error in code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{line}: {message}")]
pub(crate) struct SyntaxError {
    line: usize,
    message: String,
}

/// Returns a chunk for Luau. It takes the [`HELPERS`], and returns a function that does the same as this code does in Lua 5.1.
pub(crate) fn translate(code: &[u8]) -> Result<String, SyntaxError> {
    let mut lexer = Lexer::new(code);
    let overloads = OVERLOADS.into_iter();
    let overloads = overloads.filter(|(_, metamethod, _)| memchr::memmem::find(code, metamethod.as_bytes()).is_some());
    let mut parser = Parser {
        token: lexer.next()?,
        ahead: None,
        lexer,
        output: Output::new(),
        overloads: overloads.map(|(operator, _, helper)| (operator, helper)).collect(),
        depth: 0,
        accesses: 0,
        accesses_peak: 0,
        arg_names: 0,
        varargs: Varargs::Used,
        is_in_loop: false,
    };
    parser.block()?;
    match parser.token {
        Token::End => Ok(parser.output.finish()),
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
    output: Output,
    /// Operators that are replaced in this code, and their helpers.
    overloads: Vec<(&'static str, &'static str)>,
    depth: usize,
    /// Number of accesses to variables and fields since the last call, on the path with the most.
    accesses: usize,
    /// Highest such number within the innermost [`Parser::branching`].
    accesses_peak: usize,
    /// Number of consumed tokens that are the name `arg`.
    arg_names: usize,
    varargs: Varargs,
    is_in_loop: bool,
}

/// Use of `...` by the enclosing function, so far.
#[derive(Clone, Copy, PartialEq)]
enum Varargs {
    Undeclared,
    Unused,
    Used,
}

/// Kind of an expression that begins with a name or a parenthesis.
#[derive(PartialEq)]
enum Prefix {
    Variable,
    Call,
    Parenthesized(Type),
}

/// Knowledge about the value of an expression.
#[derive(PartialEq)]
enum Type {
    String,
    Unknown,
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
            if self.add_call(self.output.len()) {
                self.output.push(";");
            }
            self.statement()?;
            // A statement that begins with a parenthesis would be taken for arguments.
            if !self.accept(";")? {
                self.output.push(";");
            }
        }
        Ok(())
    }

    fn is_at_end_of_block(&self) -> bool {
        self.token == Token::End || self.is_at(&["else", "elseif", "end", "until"])
    }

    fn statement(&mut self) -> Parsed {
        let line = self.lexer.line();
        if self.is_at(&["if"]) {
            self.branching(|parser| parser.branches(line))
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
            self.require(self.is_in_loop, "no loop to break")
        } else {
            self.call_or_assignment()
        }
    }

    fn branches(&mut self, line: usize) -> Parsed {
        let mut chain = self.output.begin_chain();
        self.advance()?;
        loop {
            self.expression()?;
            self.expect("then")?;
            self.block()?;
            if !self.is_at(&["elseif"]) {
                break;
            }
            self.output.link_branch(&mut chain);
            self.advance()?;
        }
        if self.accept("else")? {
            self.block()?;
        }
        self.close("end", "if", line)?;
        self.output.end_branches(&chain);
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
        self.expressions_for("iterator")
    }

    fn loop_body(&mut self, closer: &str, opener: &str, line: usize) -> Parsed {
        let was_in_loop = std::mem::replace(&mut self.is_in_loop, true);
        self.block()?;
        self.is_in_loop = was_in_loop;
        self.close(closer, opener, line)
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
        let has_several_targets = self.is_at(&[","]);
        loop {
            self.require(target == Prefix::Variable, "syntax error")?;
            if !self.accept(",")? {
                break;
            }
            target = self.prefix_expression()?;
        }
        self.expect("=")?;
        match has_several_targets {
            true => self.expressions_for("pass"),
            false => self.list(",", Self::expression),
        }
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
        let outer = (self.varargs, std::mem::take(&mut self.is_in_loop));
        self.varargs = if has_varargs {
            Varargs::Unused
        } else {
            Varargs::Undeclared
        };
        let (start, arg_names) = (self.output.len(), self.arg_names);
        self.block()?;
        if has_varargs && self.arg_names > arg_names {
            // In Lua 5.1 it is nil in a function that uses `...`.
            self.output.declare_arg(start, self.varargs == Varargs::Unused);
        }
        (self.varargs, self.is_in_loop) = outer;
        self.close("end", "function", line)
    }
}

/// Expressions.
impl Parser<'_> {
    fn expression(&mut self) -> Parsed {
        self.operations(0).map(drop)
    }

    /// Consumes a list of expressions, and passes their values through a helper.
    fn expressions_for(&mut self, helper: &str) -> Parsed {
        let start = self.output.len();
        self.list(",", Self::expression)?;
        self.output.wrap(start, helper);
        Ok(())
    }

    /// Consumes an operand, and the operators of a higher precedence than this with their operands.
    fn operations(&mut self, above: u8) -> Parsed<Type> {
        self.nested(|parser| {
            let mut chain = parser.output.begin_chain();
            let mut value = parser.unary_operation()?;
            // Evaluation can jump from any `and` to the first `or`, and from any `or` to the end. It skips the calls in between.
            let (mut accesses_at_jump, mut was_or) = (0, false);
            while let Some(&(_, _, right)) =
                (BINARY_OPERATORS.iter()).find(|(operators, left, _)| *left > above && parser.is_at(operators))
            {
                if parser.is_at(&["or"]) && !std::mem::replace(&mut was_or, true) {
                    parser.accesses = parser.accesses.max(accesses_at_jump);
                }
                if parser.is_at(&["and", "or"]) {
                    accesses_at_jump = accesses_at_jump.max(parser.accesses);
                }
                parser.output.link_value(&mut chain);
                value = parser.binary_operation(&chain, &value, right)?;
            }
            parser.accesses = parser.accesses.max(accesses_at_jump);
            let has_varargs = parser.varargs != Varargs::Undeclared;
            parser.output.end_operations(chain, has_varargs);
            Ok(value)
        })
    }

    fn unary_operation(&mut self) -> Parsed<Type> {
        let start = self.output.len();
        if !self.is_at(&UNARY_OPERATORS) {
            let value = self.operand()?;
            self.add_call(start);
            return Ok(value);
        }
        let helper = self.operator("")?;
        self.operations(UNARY_PRECEDENCE)?;
        if let Some(helper) = helper {
            self.output.wrap(start, helper);
        }
        Ok(Type::Unknown)
    }

    /// Consumes an operator and its right operand. The left one is the value of the chain.
    fn binary_operation(&mut self, chain: &Chain, left: &Type, precedence: u8) -> Parsed<Type> {
        let needs_text = self.is_at(&[".."]) && self.overload().is_none();
        if needs_text && *left == Type::Unknown {
            self.output.wrap(chain.value_start(), "text");
        }
        let helper = self.operator(",")?;
        let start = self.output.len();
        if self.operations(precedence)? == Type::Unknown && needs_text {
            self.output.wrap(start, "text");
        }
        if let Some(helper) = helper {
            self.output.wrap(chain.value_start(), helper);
        }
        Ok(if needs_text { Type::String } else { Type::Unknown })
    }

    /// Consumes an operator. If a helper replaces it, writes the separator in its place, and returns the helper.
    fn operator(&mut self, separator: &'static str) -> Parsed<Option<&'static str>> {
        let helper = self.overload();
        if helper.is_some() {
            self.token = Token::Symbol(separator);
        }
        self.advance().map(|()| helper)
    }

    /// Returns the helper that replaces the next token.
    fn overload(&self) -> Option<&'static str> {
        let found = self.overloads.iter().find(|(operator, _)| self.is_at(&[operator]));
        found.map(|(_, helper)| *helper)
    }

    fn operand(&mut self) -> Parsed<Type> {
        match self.token {
            Token::String(..) => return self.advance().map(|()| Type::String),
            Token::Number(..) | Token::Symbol("nil" | "true" | "false") => self.advance()?,
            Token::Symbol("...") => {
                let is_declared = self.varargs != Varargs::Undeclared;
                self.require(is_declared, "cannot use '...' outside a vararg function")?;
                self.varargs = Varargs::Used;
                self.advance()?;
            }
            Token::Symbol("{") => self.table()?,
            Token::Symbol("function") => {
                self.advance()?;
                self.function_body(self.lexer.line())?;
            }
            Token::Symbol(_) | Token::Name(_) | Token::Invalid(_) | Token::End => {
                if let Prefix::Parenthesized(value) = self.prefix_expression()? {
                    return Ok(value);
                }
            }
        }
        Ok(Type::Unknown)
    }

    fn prefix_expression(&mut self) -> Parsed<Prefix> {
        let (line, mut chain) = (self.lexer.line(), self.output.begin_chain());
        let mut kind = if self.accept("(")? {
            let value = self.operations(0)?;
            self.close(")", "(", line)?;
            Prefix::Parenthesized(value)
        } else {
            self.require(self.is_at_name(), "unexpected symbol")?;
            self.advance()?;
            Prefix::Variable
        };
        while self.is_at(&[".", "[", ":"]) || self.is_at_arguments() {
            self.output.link_value(&mut chain);
            kind = if self.accept(".")? {
                self.name()?;
                Prefix::Variable
            } else if self.accept_index()? {
                Prefix::Variable
            } else {
                if self.accept(":")? {
                    self.name()?;
                }
                self.arguments()?;
                Prefix::Call
            };
        }
        self.output.end_suffixes(&chain, self.varargs != Varargs::Undeclared);
        Ok(kind)
    }

    fn accept_index(&mut self) -> Parsed<bool> {
        let is_index = self.accept("[")?;
        if is_index {
            self.expression()?;
            self.expect("]")?;
        }
        Ok(is_index)
    }

    fn is_at_arguments(&self) -> bool {
        matches!(self.token, Token::String(..) | Token::Symbol("(" | "{"))
    }

    fn arguments(&mut self) -> Parsed {
        self.require(self.is_at_arguments(), "function arguments expected")?;
        let line = self.lexer.line();
        if self.is_at(&["("]) {
            let ambiguous = "ambiguous syntax (function call x new statement)";
            self.require(line == self.output.line(), ambiguous)?;
            self.advance()?;
            if !self.is_at(&[")"]) {
                self.list(",", Self::expression)?;
            }
            self.close(")", "(", line)?;
        } else {
            self.operand()?;
        }
        self.accesses = 0;
        Ok(())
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
    fn branching(&mut self, rule: impl FnOnce(&mut Self) -> Parsed) -> Parsed {
        let outer_peak = std::mem::replace(&mut self.accesses_peak, self.accesses);
        rule(self)?;
        self.accesses = self.accesses_peak;
        self.accesses_peak = self.accesses_peak.max(outer_peak);
        Ok(())
    }

    /// Makes the output from this offset on the argument of a call, if one is due. Returns whether it was.
    fn add_call(&mut self, start: usize) -> bool {
        let is_due = self.accesses >= ACCESSES_MAX;
        if is_due {
            self.output.wrap(start, "pass");
            self.accesses = 0;
        }
        is_due
    }
}

/// Tokens.
impl Parser<'_> {
    /// Writes the token, and reads the next one.
    fn advance(&mut self) -> Parsed {
        self.output.token(&self.token, self.lexer.line());
        self.arg_names += usize::from(self.token == Token::Name("arg"));
        self.accesses += usize::from(self.is_at_name() || self.is_at(&["..."]));
        self.accesses_peak = self.accesses_peak.max(self.accesses);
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

    fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == DEPTH_MAX {
            let (line, message) = (self.lexer.line(), "chunk has too many syntax levels".to_owned());
            return Err(SyntaxError { line, message });
        }
        self.depth += 1;
        let parsed = rule(self)?;
        self.depth -= 1;
        Ok(parsed)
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
