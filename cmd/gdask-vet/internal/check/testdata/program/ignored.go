package main

//lint:file-ignore gdask tests the directive

var _ = twice.Delay("x")
