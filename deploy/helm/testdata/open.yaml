security: {enabled: false}
