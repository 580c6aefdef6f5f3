"""The options and processes behind the cluster classes."""
