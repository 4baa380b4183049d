#!/usr/bin/env bash
# Makes a directory a checkout with the files of the current one, committed or not, except for those
# that git ignores. A file whose content is already right keeps its time.
set -euo pipefail
copy=$1
git init --quiet "$copy"

tree=$(
  export GIT_DIR="$copy/.git" GIT_WORK_TREE="$PWD" GIT_INDEX_FILE="$copy/.git/index-of-source"
  rm -f "$GIT_INDEX_FILE"
  git add --all
  git write-tree
)
cd "$copy"
commit=$(git -c user.name=gate -c user.email=gate commit-tree --no-gpg-sign -m gate "$tree")
git reset --quiet --hard "$commit"
# Keep what takes long to create and notices by itself when it is outdated.
git clean --quiet -ffdx -e node_modules -e .mypy_cache -e /.cargo/rocksdb.toml
