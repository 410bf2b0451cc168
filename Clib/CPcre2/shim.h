// PCRE2, for the regular expressions in JSON Schemas. Swift sees the functions under their names for UTF-8, which end in _8.
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
