#!/bin/sh
# Snakemake accepts only an executable without arguments as its cancel command.
exec gdask cancel "$@"
