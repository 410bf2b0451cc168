// The module's exports. docs/specification/module-interface.md describes them.

@_expose(wasm, "version")
@_cdecl("module_version")
public func moduleVersion() -> Int32 { 1 }

@_expose(wasm, "input")
@_cdecl("module_input")
public func moduleInput(_ capacity: Int) -> UnsafeMutableRawPointer? {
  ModuleInstance.shared.makeInput(capacity)
}

@_expose(wasm, "turn")
@_cdecl("module_turn")
public func moduleTurn(_ count: Int) -> UnsafeRawPointer? { ModuleInstance.shared.turn(count) }
