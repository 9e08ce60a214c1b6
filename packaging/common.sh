#!/usr/bin/env bash
# What the Debian package and the tarball share: the options of their scripts, and their files.

sources=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
target=$(realpath -m "${CARGO_TARGET_DIR:-$sources/target}")

# Sets `binary` and `output`. Without --binary, Cargo builds one.
parse_options() { # default output, arguments
  binary='' output=$1
  shift
  while [ $# -gt 0 ]; do
    case $1 in
      --binary) binary=$(realpath "${2:?--binary needs a path}") ;;
      --output) output=$(realpath -m "${2:?--output needs a directory}") ;;
      *) echo "unknown option: $1. Usage: $0 [--binary PATH] [--output DIRECTORY]" >&2; exit 2 ;;
    esac
    shift 2
  done
  cd "$sources" || exit
  if [ -z "$binary" ]; then
    cargo build --profile dist --locked -p leat
    binary=$target/dist/leat
  fi
  mkdir -p "$output"
}

binary_version() { "$binary" version | cut -d' ' -f2; }

# Installs the program, the manual, the man pages and the completions.
install_files() { # prefix
  local page file
  install -D -m 755 "$binary" "$1/bin/leat"
  # Help texts and error messages refer to these pages.
  find docs SECURITY.md -type f | while read -r page; do install -D -m 644 "$page" "$1/share/doc/leat/$page"; done
  "$binary" man "$1/share/man/man1"
  gzip -9n "$1"/share/man/man1/*
  for file in bash:bash-completion/completions/leat zsh:zsh/vendor-completions/_leat fish:fish/vendor_completions.d/leat.fish; do
    mkdir -p "$(dirname "$1/share/${file#*:}")"
    "$binary" completions "${file%%:*}" >"$1/share/${file#*:}"
  done
}
