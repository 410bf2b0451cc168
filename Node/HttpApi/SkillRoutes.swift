public import Base
public import Http
public import Loop

/// Serves the paths under `/v1/skills`, including their authentication. `reply` gets JSON, once, on `loop`.
public protocol SkillRoutes: AnyObject {
  func search(
    _ request: HttpRequest, on loop: EventLoop, _ reply: @escaping (Result<[UInt8], Fault>) -> Void)

  func describe(
    _ name: String, _ request: HttpRequest, on loop: EventLoop,
    _ reply: @escaping (Result<[UInt8], Fault>) -> Void)
}
