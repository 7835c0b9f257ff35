tls:
  stores: {default: {defaultCertificate: {certFile: DIRECTORY/cert.pem, keyFile: DIRECTORY/key.pem}}}
http:
  routers:
    h1: {rule: "Host(`h1.proxy.test`)", service: h1}
    h1-tls: {rule: "Host(`h1.proxy.test`)", service: h1, tls: {}}
    tls: {rule: "Host(`tls.proxy.test`)", service: tls}
    tls-tls: {rule: "Host(`tls.proxy.test`)", service: tls, tls: {}}
    h2: {rule: "Host(`h2.proxy.test`)", service: h2}
    h2-tls: {rule: "Host(`h2.proxy.test`)", service: h2, tls: {}}
    auth: {rule: "Host(`auth.proxy.test`)", service: h1, middlewares: [auth]}
    auth-tls: {rule: "Host(`auth.proxy.test`)", service: h1, middlewares: [auth], tls: {}}
  middlewares:
    auth:
      forwardAuth: {address: "http://REPLICA:8004/verify", authResponseHeaders: [Remote-User], addAuthCookiesToResponse: [session]}
  serversTransports:
    unverified: {insecureSkipVerify: true}
  services:
    h1: {loadBalancer: {servers: [url: "http://REPLICA:8001"]}}
    tls: {loadBalancer: {servers: [url: "https://REPLICA:8002"], serversTransport: unverified}}
    h2: {loadBalancer: {servers: [url: "h2c://REPLICA:8003"]}}
