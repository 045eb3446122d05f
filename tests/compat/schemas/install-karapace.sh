#!/usr/bin/env bash
# Installs Karapace from a clone of its repository. The long tests run it, unless their flag -karapace is set:
#
#	tests/compat/schemas/install-karapace.sh CLONE DIR    # then -karapace DIR/bin/python
#
# PYTHON names a Python of 3.12 or later. Two things differ from a release: Avro is Apache's package and not Aiven's fork, and the
# library for the option use_protobuf_formatter, which is off, is a stand-in that ends the program if it is called.
set -euo pipefail
clone=$1 dir=$2 version=6.2.0
"${PYTHON:-python3}" -m venv "$dir"
site=$("$dir/bin/python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
git -C "$clone" show "$version:pyproject.toml" |
	"$dir/bin/python" -c 'import sys, tomllib; print("\n".join(d.split(" @ ")[0] for d in tomllib.load(sys.stdin.buffer)["project"]["dependencies"]))' >"$dir/requirements.txt"
"$dir/bin/pip" install -q --no-compile -r "$dir/requirements.txt"
git -C "$clone" archive --prefix=karapace/ "$version:src/karapace" | tar -x -C "$site"
echo "__version__ = \"$version\"" >"$site/karapace/version.py"
echo 'void FormatSchema(void) { __builtin_trap(); } void CheckCompatibility(void) { __builtin_trap(); }' | cc -shared -fPIC -x c - -o "$site/protopacelib.so"
