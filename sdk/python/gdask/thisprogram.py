"""An alias of gdask.programinfo, for imports and pickles that use this released name."""

import sys

from gdask import programinfo

sys.modules[__name__] = programinfo
