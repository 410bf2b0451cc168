"""The command ``posthouse-mcp-worker``, which serves the tools of a stdio MCP server as skills."""
