#include "ccommit.h"

const char posthouse_commit[] = POSTHOUSE_COMMIT;
