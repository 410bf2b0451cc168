import Report
import Testing

private func limits(_ groups: String, _ files: [String: String]) -> ResourceLimits {
  ResourceLimits {
    $0 == "/proc/self/cgroup" ? groups : files[$0.replacing("/sys/fs/cgroup/", with: "")]
  }
}

@Suite struct ResourceLimitsTests {
  @Test("The lowest limit of a group and its ancestors counts, and a quota is rounded up")
  func unified() {
    let files = [
      "a/cpu.max": "150000 100000\n", "a/b/cpu.max": "max 100000\n", "a/memory.max": "900\n",
      "a/b/memory.max": "max\n", "a/b/memory.high": "700\n",
    ]
    #expect(limits("0::/a/b\n", files) == ResourceLimits(processors: 2, memoryBytes: 700))
    #expect(limits("0::/other\n", files) == ResourceLimits())
  }

  @Test("Version 1 in a container, which has its own group at the mount")
  func legacy() {
    let groups = "5:cpuset:/x\n4:memory:/pods/x\n2:cpu,cpuacct:/pods/x\n"
    func files(_ quota: String, _ memory: String) -> [String: String] {
      [
        "cpu/cpu.cfs_quota_us": quota, "cpu/cpu.cfs_period_us": "100000",
        "memory/memory.limit_in_bytes": memory,
      ]
    }
    #expect(
      limits(groups, files("25000", "800")) == ResourceLimits(processors: 1, memoryBytes: 800))
    #expect(limits(groups, files("-1", "9223372036854771712")) == ResourceLimits())
    #expect(limits(groups, files("0", "much")) == ResourceLimits())
  }

  @Test("A cache shrinks to its part of the limit, and never grows")
  func fit() {
    let sizes = [nil, 64 << 30, 512 << 20, 1].map {
      ResourceLimits(memoryBytes: $0).fit(256 << 20, parts: 8)
    }
    #expect(sizes == [256, 256, 64, 1].map { $0 << 20 })
  }
}
