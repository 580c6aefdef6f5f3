// Command buildstamp prints the linker flag that identifies builds of the gdask checkout in the current directory.
package main

import (
	"fmt"
	"os"

	"github.com/gdask/gdask/sdk/helper/buildid"
)

func main() {
	flag, err := buildid.LinkerFlag(os.DirFS("."))
	if err != nil {
		fmt.Fprintln(os.Stderr, "buildstamp:", err)
		os.Exit(1)
	}
	fmt.Println(flag)
}
