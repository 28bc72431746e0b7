//! The HTTP reverse proxy of the ingress.
