// The modules that every host of a node uses.
@_exported public import Base
@_exported public import Budget
@_exported public import Codec
@_exported public import Loop
@_exported public import Report
@_exported public import Rights
@_exported public import Ring
@_exported public import Settings
@_exported public import Store
