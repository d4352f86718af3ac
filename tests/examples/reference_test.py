"""Checks that the reference has exactly the types, calls and error codes of the public headers.

A type or a call is named in the first cell of a table's row, as `Class`, `Class::method` or
`function`, with any namespace within `cinnabar`. Overloads share a name. Constructors, destructors,
operators, aliases, private members and the namespace `detail` are not listed.
"""
import pathlib
import re
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
FOLDER = ROOT / "engine/doc/reference"
PAGES = [FOLDER / "REFERENCE.md", FOLDER / "ERRORS.md", *sorted(FOLDER.glob("API_*.md"))]
TEXT = "\n".join(page.read_text("utf-8") for page in PAGES)
HEADERS = [header for module in ("engine", "bindings")
           for header in (ROOT / module).glob("**/include/cinnabar/*.hpp")]
SCOPE = re.compile(r"\s*(?:template\s*<.*>\s*)?(class|struct|enum|namespace)(?: class)?\s+"
                   r"([\w:]*\w)(?![\w<]|::)")


def code_of(header: pathlib.Path) -> str:
    """Returns the header without strings, comments, directives and attributes."""
    return re.sub(r'"[^"\n]*"|//.*|^#.*|\[\[[\w:]+\]\]', "", header.read_text("utf-8"),
                  flags=re.MULTILINE)


def function_name(declaration: str) -> str | None:
    """Returns the name before the parameters. A variable has none, even if its type or value do."""
    count = 1
    while count:
        declaration, count = re.subn(r"<[^<>]*>", " ", declaration)
    found = re.match(r"[^=(]*?[\w&*][\s&*]+([a-z_]\w*)\(", declaration)
    return found[1] if found and "operator" not in re.findall(r"\w+", found[0]) else None


def declarations(code: str) -> tuple[set[str], set[str]]:
    """Returns the types that the code defines for its users, and the calls that it declares."""
    types, calls = set(), set()
    prefix, is_visible = "", True
    outer = []
    for words, end in re.findall(r"(.*?)([{};]|\b(?:public|protected|private):)", code, re.DOTALL):
        name = function_name(words)
        if name and is_visible:
            calls.add(prefix + name)
        if end == "{":
            outer.append((prefix, is_visible))
            scope = SCOPE.match(words)
            if not scope:  # This is a function's body or an initial value.
                is_visible = False
            elif scope[1] == "namespace":
                prefix = f"{prefix}{scope[2]}::".removeprefix("cinnabar::")
                is_visible = is_visible and "detail" not in prefix.split("::")
            else:
                if is_visible:
                    types.add(prefix + scope[2])
                prefix, is_visible = f"{prefix}{scope[2]}::", is_visible and scope[1] == "struct"
        elif end == "}":
            prefix, is_visible = outer.pop()
        elif end != ";":
            is_visible = end != "private:" and outer[-1][1]
    return types, calls


def rows_under(first_heading: str) -> list[list[str]]:
    """Returns the rows of all tables whose first column has this heading."""
    tables = re.findall(rf"^\| {first_heading} \|.*\n.*\n((?:\|.*\n)+)", TEXT, re.MULTILINE)
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in "".join(tables).splitlines()]


def described(first_heading: str) -> set[str]:
    return {name for names, description in rows_under(first_heading) if description
            for name in re.findall(r"`([\w:]+)`", names)}


class Reference(unittest.TestCase):
    def test_the_parser_finds_types_and_calls_and_nothing_else(self) -> None:
        code = """namespace cinnabar {
            class Elsewhere;
            enum class Kind : uint8_t { small, large };
            namespace detail { class Helper { public: void help(); }; int assist(); }
            namespace inner { struct Part { int weight() const; }; }
            struct Options { std::function<void(int)> hook = {}; int size = twice(2); };
            class Box : public Base {
                void hidden();
              public:
                explicit Box(int size) : size_(size) {}
                virtual ~Box();
                Box& operator=(Box&&);
                static Result<std::vector<int>> open(const Options& options = {}, int more = f(1));
                const int* size() const { return inner(size_); }
              protected:
                virtual void hook() = 0;
                struct Lid { bool is_open; };
              private:
                struct Secret { void reveal(); };
                void secret();
            };
            template <class T> T free_call(T value);
        }
        template <> struct std::hash<cinnabar::Box> { size_t operator()(const Box&) const; };"""
        types, calls = declarations(code)
        self.assertEqual(types, {"Kind", "inner::Part", "Options", "Box", "Box::Lid"})
        self.assertEqual(calls, {"inner::Part::weight", "Box::open", "Box::size", "Box::hook",
                                 "free_call"})

    def test_every_header_is_linked(self) -> None:
        linked = {(FOLDER / link).resolve() for link in re.findall(r"\]\((\S+\.hpp)\)", TEXT)}
        self.assertEqual(linked, set(HEADERS))

    def test_every_type_is_described(self) -> None:
        declared = {name for header in HEADERS for name in declarations(code_of(header))[0]}
        self.assertFalse(declared - described("type"), "the reference lacks these types")
        self.assertFalse(described("type") - declared, "no header defines these types")

    def test_every_call_is_described(self) -> None:
        declared = {name for header in HEADERS for name in declarations(code_of(header))[1]}
        self.assertFalse(declared - described("call"), "the reference lacks these calls")
        self.assertFalse(described("call") - declared, "no header declares these calls")

    def test_every_call_of_the_store_in_c_and_python_is_named(self) -> None:
        header = code_of(ROOT / "bindings/c/include/cinnabar_kv.h")
        module = (ROOT / "bindings/python/cinnabar_log/key_value.py").read_text("utf-8")
        classes = module.split("class StoreOpener")[0]
        _, in_c, in_python = map(" ".join, zip(*rows_under("to")))
        self.assertEqual(set(re.findall(r"cnb_kv_\w+", in_c)),
                         set(re.findall(r"(cnb_kv_\w+)\(", header)))
        self.assertLessEqual(set(re.findall(r" def ([a-z]\w+)", classes)),
                             set(re.findall(r"(\w+)`", in_python)))

    def test_every_error_code_has_its_number_and_a_remedy(self) -> None:
        header = code_of(ROOT / "engine/include/cinnabar/result.hpp")
        body = header.split("enum class Errc")[1].split("{")[1].split("}")[0]
        declared = set(re.findall(r"(\w+)(?: = (\d+))?", body))
        listed = {(code.strip("`"), number) for code, number, cause, remedy in rows_under("code")
                  if cause and remedy}
        self.assertTrue(declared)
        self.assertFalse(declared - listed, "ERRORS.md lacks these codes, or their remedies")
        self.assertFalse(listed - declared, "result.hpp does not have these codes")


if __name__ == "__main__":
    unittest.main()
