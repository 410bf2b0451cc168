internal import Glibc

/// A TCP port of 127.0.0.1 that refuses connections, and that no parallel test can get while this object lives.
///
/// The kernel assigns the ports of each address separately. A test that listens at `::1` and dials `localhost` therefore needs
/// this port: with port 0, the dial may reach another test's listener at 127.0.0.1.
public final class RefusingPort {
  public let number: UInt16
  private let descriptor: Int32

  public init() {
    let made: Int32 = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    var address: sockaddr_in = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = INADDR_LOOPBACK.bigEndian
    var length: socklen_t = socklen_t(MemoryLayout<sockaddr_in>.size)
    let isBound: Bool = withUnsafeMutablePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(made, $0, length) == 0 && getsockname(made, $0, &length) == 0
      }
    }
    precondition(isBound, "cannot bind a port of 127.0.0.1: errno \(errno)")
    descriptor = made
    number = UInt16(bigEndian: address.sin_port)
  }

  deinit { close(descriptor) }
}
