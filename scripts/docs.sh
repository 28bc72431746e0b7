#!/usr/bin/env bash
# Builds the manual as a site with search, in target/docs/site.
#
# Needs `mdbook` in PATH, or else micromamba.
set -euo pipefail
cd "$(dirname "$0")/.."

PATH=$PATH:$PWD/target/mdbook/bin
if ! command -v mdbook >/dev/null; then
  command -v micromamba >/dev/null ||
    { echo "docs: put mdbook or micromamba into PATH (cargo install mdbook)" >&2; exit 1; }
  micromamba create --yes --quiet --prefix "$PWD/target/mdbook" --channel conda-forge mdbook >&2
fi

# The site has the repository's layout, so that the links to examples and to other pages hold in both.
src=target/docs/src
rm -rf target/docs
mkdir -p $src
cp docs/book.toml target/docs
git ls-files -z | xargs -0 cp --parents --no-dereference --target-directory $src
{
  echo "[swarmctl](README.md)"
  sed '1d; s|](|](docs/|' docs/SUMMARY.md
  printf '\n# The project\n\n- [Contents](docs/SUMMARY.md)\n'
  git ls-files '*.md' ':!docs' ':!README.md' | while read -r page; do
    echo "- [$(sed -n '1s/^# //p' "$page")]($page)"
  done | grep -v '^- \[\]'
} >$src/SUMMARY.md

# A static site lists no folder by itself.
for folder in $(git ls-files docs | grep '\.md$' | xargs grep -ohP '\]\((\.\./)+\K[\w/-]+(?=\))' | sort -u); do
  [ ! -d "$folder" ] || git -C "$folder" ls-files | sed 's|.*|<a href="&">&</a><br>|' >"$src/$folder/index.html"
done

mdbook build target/docs
echo "open $PWD/target/docs/site/index.html"
