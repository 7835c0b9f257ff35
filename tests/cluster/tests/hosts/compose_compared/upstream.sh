#!/bin/sh
# Starts the name server that the compared hosts use, so that no query depends on this machine's own.
exec dnsmasq --conf-file=/dev/null --pid-file= --no-resolv --no-hosts --local=/#/ \
  --host-record=upstream.test,192.0.2.1 --host-record=short.search.test,192.0.2.2
