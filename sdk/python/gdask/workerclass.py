"""An alias of gdask.subprocessworker, for imports and pickles that use this released name."""

import sys

from gdask import subprocessworker

sys.modules[__name__] = subprocessworker
