"""Checks that the reference page has exactly the calls and the error codes of the headers.

A call is named in the first cell of a table's row, as `Class::method` or `function`. Overloads
share a name. Constructors, destructors, operators and private methods are not listed.
"""
import pathlib
import re
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = (ROOT / "engine/doc/reference/REFERENCE.md").read_text("utf-8")
HEADERS = ("result.hpp", "log.hpp", "bulk.hpp", "copy.hpp", "mirror.hpp", "node.hpp",
           "log_metrics.hpp", "logged_state.hpp", "key_value_store.hpp", "retry.hpp",
           "../../ipc/include/cinnabar/rpc.hpp")


def code_of(header: str) -> str:
    text = (ROOT / "engine/include/cinnabar" / header).read_text("utf-8")
    return re.sub(r"//.*|^#.*|\[\[\w+\]\]", "", text, flags=re.MULTILINE)


def function_name(declaration: str) -> str | None:
    """Returns the name before the parameters. A variable has none, even if its type or value do."""
    count = 1
    while count:
        declaration, count = re.subn(r"<[^<>]*>", " ", declaration)
    found = re.match(r"[^=(]*?[\w&*][\s&*]+([a-z_]\w*)\(", declaration)
    return found[1] if found and found[1] != "operator" else None


def declared_calls(code: str) -> set[str]:
    calls = set()
    prefix, is_visible = "", True
    outer = []
    for words, end in re.findall(r"(.*?)([{};]|\b(?:public|protected|private):)", code, re.DOTALL):
        name = function_name(words)
        if name and is_visible:
            calls.add(prefix + name)
        if end == "{":
            outer.append((prefix, is_visible))
            kind = re.match(r"\s*(?:template\s*<.*>\s*)?(class|struct|namespace)\s+(\w+)", words)
            if kind and kind[1] != "namespace":
                prefix, is_visible = f"{prefix}{kind[2]}::", kind[1] == "struct"
            elif not kind:  # This is a function's body, an enumeration or an initial value.
                prefix, is_visible = "", False
        elif end == "}":
            prefix, is_visible = outer.pop()
        elif end != ";":
            is_visible = end != "private:"
    return calls


def rows_under(first_heading: str) -> list[list[str]]:
    """Returns the rows of all tables whose first column has this heading."""
    tables = re.findall(rf"^\| {first_heading} \|.*\n.*\n((?:\|.*\n)+)", PAGE, re.MULTILINE)
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in "".join(tables).splitlines()]


class Reference(unittest.TestCase):
    def test_the_parser_finds_calls_and_nothing_else(self) -> None:
        code = """namespace n {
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
              private:
                void secret();
            };
            template <class T> T free_call(T value);
        }"""
        self.assertEqual(declared_calls(code), {"Box::open", "Box::size", "Box::hook", "free_call"})

    def test_every_call_is_described(self) -> None:
        declared = {call for header in HEADERS for call in declared_calls(code_of(header))}
        listed = {call for names, description in rows_under("call") if description
                  for call in re.findall(r"`([\w:]+)`", names)}
        self.assertFalse(declared - listed, "REFERENCE.md lacks these calls")
        self.assertFalse(listed - declared, "no header declares these calls")

    def test_every_call_of_the_store_in_c_and_python_is_named(self) -> None:
        header = code_of("../../../bindings/c/include/cinnabar_kv.h")
        module = (ROOT / "bindings/python/cinnabar_log/key_value.py").read_text("utf-8")
        classes = module.split("class StoreOpener")[0]
        _, in_c, in_python = map(" ".join, zip(*rows_under("to")))
        self.assertEqual(set(re.findall(r"cnb_kv_\w+", in_c)),
                         set(re.findall(r"(cnb_kv_\w+)\(", header)))
        self.assertLessEqual(set(re.findall(r" def ([a-z]\w+)", classes)),
                             set(re.findall(r"(\w+)`", in_python)))

    def test_every_error_code_has_its_number_and_a_remedy(self) -> None:
        body = code_of("result.hpp").split("enum class Errc")[1].split("{")[1].split("}")[0]
        declared = set(re.findall(r"(\w+)(?: = (\d+))?", body))
        listed = {(code.strip("`"), number) for code, number, cause, remedy in rows_under("code")
                  if cause and remedy}
        self.assertTrue(declared)
        self.assertFalse(declared - listed, "REFERENCE.md lacks these codes, or their remedies")
        self.assertFalse(listed - declared, "result.hpp does not have these codes")


if __name__ == "__main__":
    unittest.main()
