#!/bin/sh
# Prints the state of a batch in Snakemake's terms.
batch=$(gdask batches --json --no-tasks "$1") || exit
case $batch in
*'"exit_code": null'*) echo running ;;
*'"exit_code": 0'*) echo success ;;
*) echo failed ;;
esac
