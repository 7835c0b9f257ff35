#!/bin/sh
# The entrypoint executes this file, so it must keep its mode.
exec psql --command "INSERT INTO events (name) VALUES ('initialized')"
