// A target needs a source file. Building this one builds the shipped programs: see Package.swift.
