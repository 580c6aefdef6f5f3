"""An alias of gdask.inprocess, for imports and pickles that use this released name."""

import sys

from gdask import inprocess

sys.modules[__name__] = inprocess
