#!/bin/bash
# build.sh FOLDER: builds the manual as a web site in FOLDER, which must not exist yet. Run it at the
# top of the checkout.
set -euo pipefail
shopt -s nullglob
here=tests/tools/site
repository=$(sed -n 's/^git-repository-url = "\(.*\)"$/\1/p' $here/book.toml)

# entry PREFIX PAGE prints a line of the navigation with the page's title.
entry() { echo "$1[$(sed -n '1s/^# //p' "docs/$2")]($2)"; }

# linked_pages prints the pages that the links in its input lead to.
linked_pages() { grep -oE '\]\([a-z./-]+\.md\)' | tr -d ']()' || true; }

# navigation prints mdBook's SUMMARY.md, in the order of the two indexes. In docs/README.md, a
# heading starts a part, a row is a page, and the other links of a row are its subpages.
navigation() {
	echo '[Contents](index.md)'
	while IFS= read -r line; do
		case $line in
		'## '*) echo "${line#\#}" ;;
		'| ['*)
			IFS='|' read -r _ link description <<<"$line"
			echo "-$link"
			for page in $(linked_pages <<<"$description"); do entry '  - ' "$page"; done
			;;
		esac
	done <docs/README.md
	entry '- ' maintainers/contributing.md
	for page in $(sed '/^## /q' docs/maintainers/contributing.md | linked_pages); do
		entry '  - ' "maintainers/$page"
	done
}

out=$(realpath -m "${1:?usage: build.sh FOLDER}")
if [ -e "$out" ]; then
	echo "$out exists, and mdBook would empty it; remove it, or name another folder" >&2
	exit 1
fi
mdbook=$($here/mdbook.sh)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -r docs $here/book.toml $here/site.css "$work"
pages=$work/docs
navigation >"$pages/SUMMARY.md"

# The site has only the pages and their pictures, so other links lead to the repository.
cd "$pages"
sed -i "s,](\.\./,]($repository/blob/main/,g; s,](recordings),]($repository/tree/main/docs/recordings),g" ./*.md
sed -i "s,](\.\./\.\./,]($repository/blob/main/,g" ./*/*.md
# mdBook would rename the page itself, but not the links to it.
mv README.md index.md
sed -Ei 's,\]\((\.\./)?README\.md,](\1index.md,g' ./*.md ./*/*.md

"$mdbook" build --dest-dir "$out" "$work"
