package message

// The HTTP statuses of the error codes. Importing net/http for them would link it into every program that uses this package.
const (
	statusOK                    = 200
	statusBadRequest            = 400
	statusUnauthorized          = 401
	statusForbidden             = 403
	statusNotFound              = 404
	statusMethodNotAllowed      = 405
	statusConflict              = 409
	statusLengthRequired        = 411
	statusPreconditionFailed    = 412
	statusRequestEntityTooLarge = 413
	statusUnprocessableEntity   = 422
	statusInternalServerError   = 500
	statusNotImplemented        = 501
	statusServiceUnavailable    = 503
	statusGatewayTimeout        = 504
	statusInsufficientStorage   = 507
)
