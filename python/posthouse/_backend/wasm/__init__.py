"""The host of ``posthouse.wasm``, as docs/specification/module-interface.md describes it.

Only the thread of ``host`` enters the agents' instance, so no signal handler runs within a turn. The program's threads
meet it in the ``mailbox``, which has no mutex: an interrupted or re-entered thread blocks nobody.
"""
