"""Checks the Markdown of the repository: its links resolve, and its code is that of the examples.

A block of C, C++ or Python follows a marker that names its source file, from the repository's root:

    <!-- example: bindings/examples/first_log.cpp -->

The block is an excerpt of that file, in which a line of "..." stands for omitted lines. The other
tests of this directory run the examples.
"""
import os
import pathlib
import re
import unittest

# The variable names an installed manual, whose links are then checked.
ROOT = pathlib.Path(os.getenv("CINNABAR_MANUAL") or pathlib.Path(__file__).resolve().parents[2])
BLOCK = re.compile(r"^(?:<!-- example: (\S+) -->\n)?```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
COMPILED = {"c", "cpp", "python"}


def pages():
    """Yields every Markdown file outside of hidden directories and builds."""
    for folder, children, names in os.walk(ROOT):
        children[:] = [name for name in children if not re.match(r"\.|build($|-)", name)]
        for name in names:
            path = pathlib.Path(folder, name)
            if path.suffix == ".md" and not path.is_symlink():
                yield path


def prose(page):
    return BLOCK.sub("", page.read_text(encoding="utf-8"))


def anchors(page):
    """Returns the anchors that GitHub gives to the page's headings."""
    headings = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def is_excerpt(block, source):
    """Returns whether the pieces between the block's ellipses are lines of the source, in order."""
    rest = "\n" + source
    for piece in re.split(r"^ *\.\.\.\n", block, flags=re.MULTILINE):
        position = rest.find("\n" + piece)
        if position < 0:
            return False
        rest = rest[position + len(piece):]
    return True


class Manual(unittest.TestCase):
    def test_relative_links_resolve(self):
        links = [(page, link) for page in pages()
                 for link in re.findall(r"\]\((?!\w+:)([^)\s]+)\)", prose(page))]
        self.assertTrue(links)
        for page, link in links:
            with self.subTest(page=str(page.relative_to(ROOT)), link=link):
                name, _, anchor = link.partition("#")
                target = page.parent / name if name else page
                self.assertTrue(target.exists(), "no such file")
                if anchor:
                    self.assertIn(anchor, anchors(target))

    def test_code_is_an_excerpt_of_the_file_that_its_marker_names(self):
        blocks = [(page, name, block) for page in pages()
                  for name, language, block in BLOCK.findall(page.read_text(encoding="utf-8"))
                  if name or language in COMPILED]
        self.assertTrue(blocks)
        for page, name, block in blocks:
            with self.subTest(page=str(page.relative_to(ROOT)), example=name):
                self.assertTrue(name, f"this block has no marker:\n{block}")
                source = (ROOT / name).read_text(encoding="utf-8")
                self.assertTrue(is_excerpt(block, source), f"the file does not have:\n{block}")


if __name__ == "__main__":
    unittest.main()
