internal import Credentials
internal import Http
internal import Settings

/// What the holder of a new credential has to know or to do.
struct CredentialAdvice {
  let new: AgentCredential
  let old: AgentCredential?
  /// The API key that was made for the credential.
  let key: NewKey?
  let call: Call

  var lines: [String] { access + (old.map(changes) ?? []) }

  private var access: [String] {
    var lines: [String] = []
    if key != nil, old == nil, new.certificate.agent.name == nil {
      lines.append(
        "An API key cannot be bound to a pattern: in channels, the relay accepts this one under any name of the tenant. "
          + "Other agents verify only names that match \(new.terms.agent).")
    }
    if key != nil, old == nil, new.certificate.agent.name != nil,
      !["--publish", "--read"].contains(where: call.parsed.has)
    {
      lines.append(
        "At the relay, the API key may call any skill, and use or disturb any channel; --publish and --read limit it."
      )
    }
    if let expires = key?.expires {
      lines.append(
        "The API key expires at \(expires): it keeps the limit of the key that has made it, or that it replaces."
      )
    }
    if let url = new.terms.url {
      if url != old?.terms.url, (try? RelayUrl.parse(url))?.contains(where: \.isExposed) == true {
        lines.append("The URL has no TLS: the agent sends its API key or token in clear text.")
      }
      if url != old?.terms.url, !call.parsed.has("--url") {
        lines.append("The agent connects to \(url). If it needs another address, renew with --url.")
      }
    } else if old == nil {
      lines.append(
        "The credential has no URL: renew it with --url, or give the agent POSTHOUSE_URL.")
    }
    if new.terms.importedSecret != nil, !new.terms.isVerifiedOnly, !new.terms.skills.isEmpty {
      lines.append("Its skills accept unverified callers until you renew it with --verified-only.")
    }
    return lines
  }

  private func changes(from old: AgentCredential) -> [String] {
    var lines: [String] = []
    let isRotated = new.certificate.generation > old.certificate.generation
    for skill in new.terms.skills {
      let generation: UInt32 = new.certificate.generation(of: skill)
      let before: UInt32 =
        old.certificate.mayServe(skill) ? old.certificate.generation(of: skill) : 1
      if isRotated, generation == before {
        lines.append(
          "The secret of \(skill) is unchanged: `posthouse policy rotate` and `policy activate` replace it."
        )
      } else if generation > before {
        lines.append(
          "Deploy this credential to all workers. Other credentials that serve \(skill) need generation \(generation) too."
        )
      }
    }
    if new.terms.skillGenerations != old.terms.skillGenerations, !new.terms.skillGenerations.isEmpty
    {
      lines.append(
        "Its skills have generations of their own, so their workers and callers need an SDK of 0.4.0 or later."
      )
    }
    lines.append(
      "The old certificate, \(old.certificate.fingerprint), expires at \(CredentialView(old).expiry). "
        + "If it leaks, run `posthouse policy revoke`.")
    if call.parsed.has("--unserve") {
      lines.append(
        "The old credential can read a removed skill's calls until `posthouse policy rotate` replaces its secret."
      )
    }
    if call.parsed.has("--untrust") {
      lines.append(
        "Without a trusted root, a tenant's skills are pinned on first use. To refuse a root, use --distrust."
      )
    }
    guard let id = old.terms.apiKey.flatMap(keyID) else { return lines }
    if call.parsed.has("--unserve"), new.terms.apiKey == old.terms.apiKey {
      lines.append(
        "The API key may serve a removed skill until the old certificate expires. For a key of version 0.3.0, run: "
          + call.again(KeySkills.line(key: id, skills: new.terms.skills)))
    }
    let revoke =
      call.parsed.has("--tenant-key-file")
      ? "DELETE /v1/keys/\(id)" : call.again("posthouse key revoke \(id)")
    if new.terms.apiKey != old.terms.apiKey {
      lines.append(
        "The old API key is still valid. Revoke it after the deployment, or at once if it has leaked: \(revoke)"
      )
    } else if isRotated {
      lines.append(
        "The API key is unchanged. If the credential has leaked, revoke it (\(revoke)) and renew with --new-key."
      )
    } else if call.parsed.has("--serve") {
      lines.append(
        "If the API key is limited by --publish or --read, a new skill requires --new-key.")
    }
    return lines
  }
}
