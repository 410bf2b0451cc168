internal import Base
internal import Credentials
internal import Glibc
internal import Json
internal import Pipes
internal import Report
internal import Settings

/// `posthouse dev`: runs a node in the foreground, with a credential that the SDKs find by themselves.
///
/// The node ignores configuration files and `POSTHOUSE_*` variables, and its console and `/metrics` require an admin token. A
/// stop removes the credential's file. So does `kill -9`, if util-linux's `setpriv` is installed.
enum DevRun: Command {
  static let form = CommandForm(
    "dev",
    "Run a local node for development. It listens on loopback, and your agents find it without any setting.",
    options: [
      CommandOption(
        "--port", value: "PORT",
        "The port of the token API and the console. Default: the last one, or a free one."),
      CommandOption(
        "--listen", value: "IP",
        "For a container: serve agents at this address on --port alone (default 8000), without TLS, and print the credential."
      ),
      CommandOption(
        "--url", value: "URL",
        "With --listen: the URL in the credential, if agents use another host or port."),
      CommandOption(
        "--console-port", value: "PORT", "With --listen: also serve the console at that address."),
    ],
    examples: [
      "posthouse dev", "XDG_STATE_HOME=$PWD/state posthouse dev --port 8080",
      "posthouse dev --listen 0.0.0.0 --url http://127.0.0.1:9000",
    ])

  /// Variables that point an agent elsewhere.
  private static let agentVariables = [
    "POSTHOUSE_CREDENTIAL", "POSTHOUSE_CREDENTIAL_FILE", "POSTHOUSE_API_KEY",
    "POSTHOUSE_TOKEN_FILE", "POSTHOUSE_URL", "POSTHOUSE_RELAY", "SKYTALE_API_KEY",
    "SKYTALE_API_URL", "SKYTALE_RELAY",
  ]

  static func run(_ call: Call) throws(Fault) {
    let foreign =
      NodeTarget.options.filter { $0 != "--admin-socket" } + ["--tls", "--ca", "--insecure"]
    if let option = foreign.first(where: call.parsed.has) {
      throw Fault(
        .usage, "dev runs its own node under XDG_STATE_HOME, and does not accept \(option)")
    }
    guard var directory = DevDirectory(call.environment) else {
      throw Fault(.usage, "dev requires an absolute path in HOME or XDG_STATE_HOME")
    }
    let listeners = try DevListeners(call)
    directory.externalSocket = call.parsed.value("--admin-socket")
    try directory.withLock { () throws(Fault) in try serve(in: directory, listeners, call) }
  }

  private static func serve(in directory: DevDirectory, _ listeners: DevListeners, _ call: Call)
    throws(Fault)
  {
    let timeout = try call.timeout()
    let signals = Signals()
    // A blocked signal arrives even where nohup has had it ignored. SIG_DFL is the null handler.
    let survivesHangUp = signal(SIGHUP, SIG_DFL) != nil
    var credential = try DevCredential(in: directory)
    credential.remove()
    let node = try DevNode(in: directory, listeners: listeners, call)
    defer { node.stop() }
    let remover = try credential.startRemover()
    defer {
      credential.remove()
      remover.abort(milliseconds: 5_000)
    }
    guard let url = try node.waitUntilReady(isCancelled: { signals.endIsPending }) else { return }
    do {
      let link = try GrpcLink.socket(directory.socket)
      defer { link.close() }
      try credential.enroll(at: link, url: listeners.edgeUrl ?? url, timeout: timeout)
    }
    try credential.refresh(at: unixNow())
    if let edgeUrl = listeners.edgeUrl, let secret = credential.published?.text {
      announce(edgeUrl, secret: secret, console: listeners.http == nil ? nil : url, directory, call)
    } else {
      announce(url, directory, call)
    }
    while true {
      if let kind = signals.next(withinSeconds: 1), kind != .hangUp || !survivesHangUp { return }
      try node.requireRunning()
      try credential.refresh(at: unixNow())
    }
  }

  /// Prints the credential itself, because agents outside a container cannot read its file.
  private static func announce(
    _ url: String, secret: String, console: String?, _ directory: DevDirectory, _ call: Call
  ) {
    call.renderer.show(
      .record(
        fields(url, console: console, directory),
        .object(members(url, directory) + [("credential", .string(secret))]), name: url,
        notes: [
          Note("Ready: give your agents this secret.", .good), Note(""),
          Note("export POSTHOUSE_CREDENTIAL=\(secret)"), Note(""),
          Note("If they reach this node at another URL, also set POSTHOUSE_URL."),
        ]))
  }

  private static func announce(_ url: String, _ directory: DevDirectory, _ call: Call) {
    let isFound =
      (try? NodeTarget.find(call.parsed, call.environment)) == .dev(socket: directory.socket)
    let node = isFound ? "" : " --data \(Shown.shellWord(directory.data))"
    let next = """
      Save this as hello.py, and run it in another terminal:

      import posthouse
      with posthouse.BlockingAgent("shouter") as agent:
          @agent.skill("shout")
          def shout(call):
              return call.input.upper()
          agent.start()
          print(agent.call("shout", "hello"))

      Or serve a command:     posthouse skill serve shout -- tr a-z A-Z
      And call it:            posthouse skill call shout hello
      See its queue:          posthouse queue ls\(node)
      Sign in to the console: posthouse admin token --read-only\(node)
      Ctrl-C stops the node. Its data stays for the next run.
      """
    let lines = next.split(separator: "\n", omittingEmptySubsequences: false)
    call.renderer.show(
      .record(
        fields(url, console: url, directory), .object(members(url, directory)), name: url,
        notes: [Note("Ready: your agents on this machine find this node.", .good)]
          + lines.map { Note(String($0)) }))
    for name in agentVariables where call.environment[name]?.isEmpty == false {
      call.renderer.note("\(name) is set: unset it for agents that are to use this node.")
    }
  }

  private static func fields(_ url: String, console: String?, _ directory: DevDirectory) -> [Field]
  {
    [
      Field("URL", url), console.map { Field("Console", $0 + "/console") },
      Field("Tenant", DevCredential.tenant), Field("Credential", directory.credential),
      Field("Root", directory.root), Field("Data", directory.data),
    ].compactMap { $0 }
  }

  private static func members(_ url: String, _ directory: DevDirectory) -> [(String, JsonValue)] {
    [
      ("url", .string(url)), ("tenant", .string(DevCredential.tenant)),
      ("credential_file", .string(directory.credential)), ("root_file", .string(directory.root)),
      ("data", .string(directory.data)), ("admin_socket", .string(directory.socket)),
    ]
  }
}
