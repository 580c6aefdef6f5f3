"""Find, track and upload the code and packages that a program sends to its cluster."""
