// The commit of the build. Only programs link it, so a new commit recompiles no library; they read it by sys_commit.
#pragma once

extern const char posthouse_commit[];
