// Certificates and policies are in a target of their own, because nodes verify them too.
@_exported public import Rights
