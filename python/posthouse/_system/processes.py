"""A ``ProcessTree`` is a child process with its descendants. Ctrl-C does not reach them, and none outlives us."""

import sys

if sys.platform == "win32":
    from .processes_windows import ProcessTree as ProcessTree
else:
    from .processes_unix import ProcessTree as ProcessTree
