#!/bin/sh
# Writes the files of the container image, except for the executable, into the current directory.
# Usage: image-files.sh <x86_64 or aarch64> [root of the Debian tree that has the libraries]
set -eu
umask 022
libraries=lib/$1-linux-gnu debian=${2:-}
if [ "$1" = x86_64 ]; then loader=lib64/ld-linux-x86-64.so.2; else loader=lib/ld-linux-aarch64.so.1; fi

install -D "$debian/$libraries/${loader#*/}" $loader
for name in c.so.6 dl.so.2 m.so.6 pthread.so.0 gcc_s.so.1; do
  install -D -t "$libraries" "$debian/$libraries/lib$name"
done
for name in atomic.so.1 stdc++.so.6 jemalloc.so.2; do
  install -t "$libraries" "$debian/usr/$libraries/lib$name"
done
for notice in doc/libc6/copyright doc/libatomic1/copyright doc/libstdc++6/copyright doc/libjemalloc2/copyright \
  common-licenses/LGPL-2.1 common-licenses/GPL-3; do
  install -D -m 644 "$debian/usr/share/$notice" usr/share/$notice
done

mkdir -m 1777 tmp
mkdir -p etc/xylem etc/ssl/certs usr/bin
echo 'xylem:x:10001:10001::/var/lib/xylem:/sbin/nologin' >etc/passwd
echo 'xylem:x:10001:' >etc/group
install -d -o 10001 -g 10001 -m 700 var/lib/xylem
# The charts mount tokens below /run/xylem, and may run as any user.
install -d -o 10001 -g 10001 -m 711 run/xylem
