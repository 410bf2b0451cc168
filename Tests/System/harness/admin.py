"""A client of a node's admin service."""

import grpc
from harness.node import Node, Stubs


class Admin:
    """The admin service over the node's socket: one process for hundreds of calls."""

    def __init__(self, node: Node) -> None:
        Stubs.load()
        import posthouse.v1.admin_pb2 as messages
        import posthouse.v1.admin_pb2_grpc as services

        self.messages = messages
        self.channel = grpc.insecure_channel("unix:" + node.admin)
        self.service = services.AdminServiceStub(self.channel)

    def __enter__(self) -> "Admin":
        return self

    def __exit__(self, *_: object) -> None:
        self.channel.close()

    def create(self, tenant: str) -> str:
        request = self.messages.CreateTenantRequest(tenant=tenant)
        return self.service.CreateTenant(request, timeout=20).api_key

    def delete(self, tenant: str) -> None:
        self.service.DeleteTenant(self.messages.TenantRequest(tenant=tenant), timeout=20)
