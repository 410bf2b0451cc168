/// The kinds of the records that a host sends (docs/specification/module-interface.md).
package enum InputKind: UInt8 {
  case process = 1
  case call, cancel, frames, taken, claim, health, compileSchema, checkSchema, releaseSchema
  case connected, secured, received, closed, begun
}

/// The kinds of the records that a host gets.
package enum OutputKind: UInt8 {
  case answer = 1
  case events, reply, standardError, dial, secure, write, close
}
