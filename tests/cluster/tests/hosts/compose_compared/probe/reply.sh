#!/bin/sh
# A CGI program that names the service and the address from which the request came.
printf 'Content-Type: text/plain\r\n\r\nreached %s from %s\n' "$PROBE" "$REMOTE_ADDR"
