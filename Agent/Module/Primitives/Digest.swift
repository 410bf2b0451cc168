@_silgen_name("host_sha256")
public func sha256(_ bytes: [UInt8]) -> [UInt8]

@_silgen_name("host_hmac")
public func hmacSHA256(key: [UInt8], _ data: [UInt8]) -> [UInt8]

@_silgen_name("host_equal")
public func constantTimeEqual(_ a: [UInt8], _ b: [UInt8]) -> Bool
