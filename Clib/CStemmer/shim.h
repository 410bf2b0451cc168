// Snowball's stemmers, which let the catalogue's search ignore word endings.
#include <libstemmer.h>
