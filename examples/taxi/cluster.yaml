# yaml-language-server: $schema=../gdask.schema.json
#
# Runs workers of the class provided by the plugin in ../worker-minimal. Remove worker-class to use the
# built-in class instead. Both the taxi program and "gdask --config" accept this file.

worker-class: mycustom

cluster:
  threads-per-worker: 1
