// These mirrors keep secrets out of descriptions. Embedded Swift has no reflection that could show one.
#if !hasFeature(Embedded)
  extension AgentCredential: CustomReflectable {
    public var customMirror: Mirror {
      Mirror(self, children: ["tenant": certificate.tenant, "agent": terms.agent])
    }
  }

  extension CredentialTerms: CustomReflectable {
    public var customMirror: Mirror { Mirror(self, children: ["agent": agent]) }
  }

  extension TenantRoot: CustomReflectable {
    public var customMirror: Mirror { Mirror(self, children: ["tenant": tenant]) }
  }
#endif
