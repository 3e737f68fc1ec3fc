contact_links:
  - name: Security vulnerability
    url: https://github.com/sidelock/sidelock/security/policy
    about: Report vulnerabilities privately, not in an issue.
