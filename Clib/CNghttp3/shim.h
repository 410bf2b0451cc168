// QPACK, the header compression of HTTP/3.
#include <nghttp3/nghttp3.h>
