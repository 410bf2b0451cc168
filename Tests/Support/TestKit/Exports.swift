// The kit's worlds and generators hand out their `SimRandom`.
@_exported public import Seeded
