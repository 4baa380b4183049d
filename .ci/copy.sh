#!/usr/bin/env bash
# Makes a directory a checkout with the files of the current one, committed or not, except for those
# that git ignores. A file whose content is already right keeps its time.
set -euo pipefail
copy=$1
git init --quiet "$copy"
# A run that was killed may have left locks.
find "$copy/.git" -name '*.lock' -delete
mkdir -p "$copy/.git/info"
cat "$(git rev-parse --git-path info/exclude)" >"$copy/.git/info/exclude" 2>/dev/null || true

tree=$(
  export GIT_DIR="$copy/.git" GIT_WORK_TREE="$PWD" GIT_INDEX_FILE="$copy/.git/index-of-source"
  rm -f "$GIT_INDEX_FILE"
  git add --all
  git write-tree
)
cd "$copy"
commit=$(git -c user.name=gate -c user.email=gate commit-tree --no-gpg-sign -m gate "$tree")
# Otherwise git would rewrite all files of a copy that was restored from a cache.
git update-index -q --refresh >/dev/null || true
git reset --quiet --hard "$commit"
# Keep what takes long to create and notices by itself when it is outdated.
git clean --quiet -ffdx -e node_modules -e .mypy_cache -e /.cargo/rocksdb.toml
